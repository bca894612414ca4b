// Package tour uses a cluster like programs that were written for etcd: through clientv3 and its packages.
package tour

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"coracle/test/etcd/reference"
)

// patience is the timeout for every wait. Only a hang takes this long.
const patience = time.Minute

// shortTTL is for leases that may expire. It outlasts a stall of a busy machine.
const shortTTL = 8

// cluster has three members, and a way to kill the leader.
type cluster struct {
	endpoints  []string
	killLeader func(t *testing.T)
	restart    func(t *testing.T)
	// user is the clients' user, and root may do everything. Both are empty if there are no users.
	user, root credentials
}

// security returns the TLS configuration for all clients, if etcdctl's variables name a certificate.
func security(t *testing.T) *tls.Config {
	files := transport.TLSInfo{TrustedCAFile: os.Getenv("ETCDCTL_CACERT"), CertFile: os.Getenv("ETCDCTL_CERT"), KeyFile: os.Getenv("ETCDCTL_KEY")}
	if files.Empty() {
		return nil
	}
	return must(files.ClientConfig())(t)
}

type credentials struct{ name, password string }

// startCluster connects to the cluster that the environment describes:
//
//	CORACLE_ETCD_ENDPOINTS  host:port of each member, comma separated. Without it, the tour uses a real etcd, which tests the
//	                        tour
//	CORACLE_ETCD_NEMESIS    URL of a server that kills the leader on POST /kill-leader and restarts it on POST /restart
//	CORACLE_ETCD_ROOT       "root:PASSWORD", for a tour that creates users, because that server has to log in
func startCluster(t *testing.T) *cluster {
	endpoints := os.Getenv("CORACLE_ETCD_ENDPOINTS")
	if endpoints == "" {
		members := reference.Start(t, 3)
		killed := -1
		return &cluster{
			endpoints:  members.Endpoints(),
			killLeader: func(t *testing.T) { killed = must(members.KillLeader())(t) },
			restart: func(t *testing.T) {
				if err := members.Restart(killed); err != nil {
					t.Fatal(err)
				}
			},
		}
	}
	post := func(path string) func(t *testing.T) {
		return func(t *testing.T) {
			response, err := http.Post(os.Getenv("CORACLE_ETCD_NEMESIS")+path, "text/plain", nil)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
				t.Fatalf("%s: %s", path, text)
			}
		}
	}
	return &cluster{endpoints: strings.Split(endpoints, ","), killLeader: post("/kill-leader"), restart: post("/restart")}
}

func (cluster *cluster) client(t *testing.T) *clientv3.Client {
	t.Helper()
	return connect(t, cluster.user, cluster.endpoints...)
}

// administrator returns a client that may do what ordinary users may not.
func (cluster *cluster) administrator(t *testing.T) *clientv3.Client {
	t.Helper()
	return connect(t, cluster.root, cluster.endpoints...)
}

// catchUp waits until each member has applied all changes. Watches and serializable reads don't wait for that.
func (cluster *cluster) catchUp(t *testing.T) {
	t.Helper()
	for _, endpoint := range cluster.endpoints {
		must(connect(t, cluster.root, endpoint).Get(limited(t), "any"))(t)
	}
}

func connect(t *testing.T, as credentials, endpoints ...string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: security(t), DialTimeout: patience, Logger: zap.NewNop(),
		Username: as.name, Password: as.password, DialKeepAliveTime: 2 * time.Second, DialKeepAliveTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

func must[T any](value T, err error) func(t *testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

// receive returns the next value, or fails if there is none in time.
func receive[T any](t *testing.T, what string, from <-chan T) T {
	t.Helper()
	select {
	case value, ok := <-from:
		if !ok {
			t.Fatalf("%s: the channel was closed", what)
		}
		return value
	case <-time.After(patience):
		t.Fatalf("%s: timed out", what)
	}
	panic("unreachable")
}

func pairs(response *clientv3.GetResponse) string {
	var list []string
	for _, kv := range response.Kvs {
		list = append(list, string(kv.Key)+"="+string(kv.Value))
	}
	return strings.Join(list, " ")
}
