// Package oddclients compares what Coracle and a real etcd give to clients that are honest but odd: slow to send, slow to
// read, silent for minutes, or behind a proxy that shares connections.
//
// Each client visits both servers, with gRPC and with JSON, and with authentication off and on. It notes the result of
// each step, and the notes from both servers must be equal. All visits run at the same time, because they mostly wait.
//
// CORACLE_ETCD_ENDPOINTS has host:port of two empty clusters, comma separated. The test enables authentication in the second.
package oddclients

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"coracle/test/etcd/reference"
)

const (
	differencesPage = "../../../../docs/reference/etcd.md"
	password        = "secret"
	// A visit that hangs is canceled after this time.
	visitTimeMax = 2 * minutes
)

type oddClient struct {
	name string
	run  func(*visit)
	// If the client exceeds one of Coracle's limits, this is how the page of differences words it. The results must then
	// differ, so that the page lists no limit that has gone.
	limit string
}

// server is an etcd or a Coracle. The auth tokens of its users are empty while authentication is off.
type server struct {
	endpoint         string
	root, alice, bob string
}

// enableAuthentication lets Alice read and write all keys, and Bob read them.
func (s *server) enableAuthentication(t *testing.T) {
	ctx := t.Context()
	auth := pb.NewAuthClient(dialGrpc(ctx, newLink(s.endpoint)))
	must := func(_ any, err error) { require.NoError(t, err) }
	for name, access := range map[string]authpb.Permission_Type{"root": authpb.Permission_READWRITE, "alice": authpb.Permission_READWRITE, "bob": authpb.Permission_READ} {
		allKeys := &authpb.Permission{PermType: access, Key: []byte{0}, RangeEnd: []byte{0}}
		must(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name}))
		must(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: allKeys}))
		must(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: password}))
		must(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	must(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))

	logIn := func(name string) string {
		response, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: password})
		require.NoError(t, err)
		return response.Token
	}
	s.root, s.alice, s.bob = logIn("root"), logIn("alice"), logIn("bob")
}

// visit is one run of an odd client against one server.
type visit struct {
	*server
	ctx     context.Context
	prefix  string        // of the keys that belong to this visit
	link    *link         // which the odd client slows down
	connect func() client // returns a new client that uses the link
	direct  client        // an ordinary client, which doesn't

	mutex sync.Mutex
	notes map[string]string // the result of each step
}

func (v *visit) key(name any) string {
	return fmt.Sprint(v.prefix, name)
}

func (v *visit) noteText(step, result string) {
	v.mutex.Lock()
	defer v.mutex.Unlock()
	v.notes[step] = result
}

func (v *visit) note(step string, err error) {
	v.noteValues(step, nil, err)
}

func (v *visit) noteValues(step string, values [][]byte, err error) {
	if err != nil {
		v.noteText(step, fmt.Sprint(status.Code(err), ": ", status.Convert(err).Message()))
		return
	}
	hash := sha256.New()
	for _, value := range values {
		hash.Write(value)
	}
	v.noteText(step, fmt.Sprintf("%v: %d values, hash %.4x", codes.OK, len(values), hash.Sum(nil)))
}

func (v *visit) noteStoredValues() {
	values, err := v.direct.list(v.alice, v.prefix)
	v.noteValues("stored values", values, err)
}

// randomValue returns the same bytes for the same arguments.
func randomValue(seed, size int) []byte {
	value := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(seed)}).Read(value)
	return value
}

// visitServer returns the client's notes.
func visitServer(t *testing.T, odd oddClient, protocol string, s *server) map[string]string {
	ctx, cancel := context.WithTimeout(t.Context(), visitTimeMax)
	defer cancel()
	v := &visit{server: s, ctx: ctx, prefix: t.Name() + "/", link: newLink(s.endpoint), notes: map[string]string{}}
	v.connect = func() client { return protocols[protocol](ctx, v.link) }
	v.direct = newGrpcClient(ctx, newLink(s.endpoint))
	odd.run(v)

	// Both libraries replace a closed connection silently, but not every client does.
	v.noteText("connections", fmt.Sprint(codes.OK, ": ", v.link.connectionCount.Load()))
	return v.notes
}

func compare(t *testing.T, odd oddClient, protocol string, etcd, coracle *server) {
	var ours, theirs map[string]string
	var visits sync.WaitGroup
	visits.Go(func() { theirs = visitServer(t, odd, protocol, etcd) })
	visits.Go(func() { ours = visitServer(t, odd, protocol, coracle) })
	visits.Wait()

	var differences []string
	for _, step := range slices.Sorted(maps.Keys(theirs)) {
		// If both failed for a reason of the test's own, they would be equal, too.
		code, _, _ := strings.Cut(theirs[step], ":")
		require.Contains(t, []string{"OK", "InvalidArgument", "Unauthenticated", "PermissionDenied"}, code, "etcd's %s: %s", step, theirs[step])
		if ours[step] != theirs[step] {
			differences = append(differences, fmt.Sprintf("%s\n    etcd:    %s\n    Coracle: %s", step, theirs[step], ours[step]))
		}
	}
	if odd.limit == "" {
		if len(differences) > 0 {
			t.Error(strings.Join(differences, "\n"))
		}
		return
	}

	page, err := os.ReadFile(differencesPage)
	require.NoError(t, err)
	require.True(t, strings.Contains(string(page), odd.limit), "the page of differences doesn't say %q", odd.limit)
	require.NotEmpty(t, differences, "the page of differences says %q, but the client was served", odd.limit)
	t.Log(strings.Join(differences, "\n"))
}

// patient keeps etcd's writes from timing out on a busy machine. They may take 5 s plus two election timeouts.
func patient(config *embed.Config) {
	config.ElectionMs = 30_000
}

func TestOddClients(t *testing.T) {
	endpoints := strings.Split(os.Getenv("CORACLE_ETCD_ENDPOINTS"), ",")
	require.Len(t, endpoints, 2, "CORACLE_ETCD_ENDPOINTS")

	// t.Parallel would run only as many at a time as there are cores.
	var comparisons sync.WaitGroup
	defer comparisons.Wait()
	for i, mode := range []string{"without users", "with users"} {
		etcd, coracle := &server{endpoint: reference.Start(t, 1, patient).Endpoints()[0]}, &server{endpoint: endpoints[i]}
		if mode == "with users" {
			etcd.enableAuthentication(t)
			coracle.enableAuthentication(t)
		}
		for _, odd := range oddClients {
			for protocol := range protocols {
				comparisons.Go(func() {
					t.Run(odd.name+"/"+protocol+"/"+mode, func(t *testing.T) { compare(t, odd, protocol, etcd, coracle) })
				})
				time.Sleep(100 * time.Millisecond) // many begin by storing data, and etcd's requests would time out in a rush
			}
		}
	}
}
