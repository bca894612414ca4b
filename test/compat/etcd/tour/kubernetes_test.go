package tour

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
)

const (
	pods         = "/registry/pods/"
	podsEvents   = "/registry/events/"
	compactedKey = "compact_rev_key"
	pageLimit    = 500
	backoff      = 50 * time.Millisecond // pause before a retry
)

// TestKubernetes lets three API servers share the cluster, like those of a Kubernetes cluster. Each keeps a copy of all objects:
// it lists them in pages at one revision and watches from there. Every event must follow the state of the copy. At the end, all
// copies must equal the stored objects.
//
//	CORACLE_KUBERNETES_OBJECTS  the number of objects (5,000)
func TestKubernetes(t *testing.T) {
	cluster := startCluster(t)
	objects := 5000
	if wanted := os.Getenv("CORACLE_KUBERNETES_OBJECTS"); wanted != "" {
		objects = must(strconv.Atoi(wanted))(t)
	}
	ctx, stop := context.WithTimeout(clientv3.WithRequireLeader(context.Background()), 5*patience)
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	var servers []*apiServer
	for range 3 {
		servers = append(servers, newAPIServer(t, cluster, pods))
	}
	happenings := newAPIServer(t, cluster, podsEvents)
	for _, server := range append(servers, happenings) {
		background.Go(func() { server.follow(ctx) })
	}
	var compactions, compared atomic.Int64
	for _, server := range servers[:2] {
		background.Go(func() { compactNowAndThen(ctx, server.client.Client, &compactions) })
	}
	background.Go(func() { servers[2].checkLists(ctx, &compared) })

	// Several workers create objects, and change them based on the version that they know.
	var acknowledged, indeterminate atomic.Int64
	each := func(count int, do func(server *apiServer, i int)) {
		var next atomic.Int64
		var done sync.WaitGroup
		for worker := range 32 {
			done.Go(func() {
				for i := int(next.Add(1)) - 1; i < count && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
					do(servers[worker%len(servers)], i)
				}
			})
		}
		done.Wait()
	}
	each(objects, func(server *apiServer, i int) { server.change(ctx, podKey(i), &acknowledged, &indeterminate) })
	var recording sync.WaitGroup
	recording.Go(func() { happenings.recordEvents(ctx, objects/10) })
	killed := make(chan struct{})
	each(objects, func(server *apiServer, i int) {
		switch i {
		case objects / 3:
			defer close(killed)
			cluster.killLeader(t)
		case objects * 2 / 3:
			<-killed // another worker may still be at it
			cluster.restart(t)
		}
		server.change(ctx, podKey(rand.IntN(objects)), &acknowledged, &indeterminate)
	})
	sum := int64(0)
	stored, revision := servers[0].mustList(ctx)
	for _, kv := range stored {
		sum += countIn(kv)
	}
	equal(t, "objects", len(stored), objects)
	if sum < acknowledged.Load() || sum > acknowledged.Load()+indeterminate.Load() {
		t.Errorf("%d changes are stored, but %d succeeded, and %d had no response", sum, acknowledged.Load(), indeterminate.Load())
	}
	each(objects/10, func(server *apiServer, i int) { server.remove(ctx, podKey(10*i)) })

	// The copies learn of a change elsewhere only by progress notifications. API servers need these to serve consistent reads
	// from their cache.
	recording.Wait()
	revision = must(servers[0].client.Put(ctx, "/registry/other", ""))(t).Header.Revision
	stored, _ = servers[1].mustList(ctx)
	equal(t, "objects left", len(stored), objects-objects/10)
	for i, server := range servers {
		server.waitFor(ctx, revision)
		equal(t, fmt.Sprintf("copy %d has each object as it is stored", i+1), maps.EqualFunc(server.copied(), stored, sameVersion), true)
		t.Logf("copy %d: %d lists, %d events, %d bookmarks", i+1, server.lists, server.events, server.bookmarks)
	}
	happenings.waitFor(ctx, revision)
	for len(happenings.copied()) > 0 || compactions.Load() < 2 {
		if ctx.Err() != nil {
			t.Fatalf("%d of %d events haven't expired, %d compactions", len(happenings.copied()), objects/10, compactions.Load())
		}
		time.Sleep(20 * time.Millisecond)
	}
	equal(t, "lists were compared", compared.Load() > 0, true)
	_, err := servers[0].client.Kubernetes.List(ctx, pods, kubernetes.ListOptions{Revision: 2})
	equal(t, "the first revisions", err, error(rpctypes.ErrCompacted))
}

func podKey(i int) string { return fmt.Sprintf("%snamespace-%d/pod-%05d", pods, i%10, i) }

// object returns the value of an object: the number of its changes, followed by a payload.
func object(count int64) []byte { return fmt.Appendf(nil, "%d %s", count, strings.Repeat("x", 500)) }

func countIn(kv *mvccpb.KeyValue) (count int64) {
	fmt.Sscan(string(kv.Value), &count)
	return count
}

func sameVersion(one, other *mvccpb.KeyValue) bool {
	return one.ModRevision == other.ModRevision && bytes.Equal(one.Value, other.Value)
}

// apiServer keeps a copy of everything stored below its prefix.
type apiServer struct {
	t      *testing.T
	client *kubernetes.Client
	prefix string

	lock                     sync.Mutex
	objects                  map[string]*mvccpb.KeyValue
	revision                 int64
	lists, events, bookmarks int
}

func newAPIServer(t *testing.T, cluster *cluster, prefix string) *apiServer {
	client := must(kubernetes.New(clientv3.Config{Endpoints: cluster.endpoints, Logger: zap.NewNop(),
		DialKeepAliveTime: 2 * time.Second, DialKeepAliveTimeout: patience}))(t)
	t.Cleanup(func() { client.Close() })
	return &apiServer{t: t, client: client, prefix: prefix}
}

func (server *apiServer) copied() map[string]*mvccpb.KeyValue {
	server.lock.Lock()
	defer server.lock.Unlock()
	return maps.Clone(server.objects)
}

// list reads everything in pages, all at the revision of the first page.
func (server *apiServer) list(ctx context.Context) (map[string]*mvccpb.KeyValue, int64, error) {
	objects := map[string]*mvccpb.KeyValue{}
	options := kubernetes.ListOptions{Limit: pageLimit}
	for {
		page, err := server.client.Kubernetes.List(ctx, server.prefix, options)
		if err != nil {
			return nil, 0, err
		}
		if options.Revision == 0 {
			options.Revision = page.Revision
		}
		for _, kv := range page.Kvs {
			objects[string(kv.Key)] = kv
			options.Continue = string(kv.Key) + "\x00"
		}
		if page.Count == int64(len(page.Kvs)) {
			return objects, options.Revision, nil
		}
	}
}

// mustList starts again if the revision was compacted or a member died.
func (server *apiServer) mustList(ctx context.Context) (map[string]*mvccpb.KeyValue, int64) {
	for {
		objects, revision, err := server.list(ctx)
		if err == nil || ctx.Err() != nil {
			return objects, revision
		}
		time.Sleep(backoff)
	}
}

func (server *apiServer) follow(ctx context.Context) {
	for ctx.Err() == nil {
		objects, revision := server.mustList(ctx)
		server.lock.Lock()
		server.objects, server.revision = objects, revision
		server.lists++
		server.lock.Unlock()
		for ctx.Err() == nil && server.watch(ctx) {
		}
	}
}

// watch follows the changes from the copy's revision. If it returns false, another watch can't continue from there, and a new
// list is needed.
func (server *apiServer) watch(ctx context.Context) bool {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for response := range server.client.Watch(ctx, server.prefix, clientv3.WithPrefix(), clientv3.WithRev(server.revision+1),
		clientv3.WithPrevKV(), clientv3.WithProgressNotify()) {
		if response.Err() != nil {
			return !errors.Is(response.Err(), rpctypes.ErrCompacted)
		}
		server.lock.Lock()
		if response.IsProgressNotify() {
			server.bookmarks++
		}
		for _, event := range response.Events {
			if !event.IsCreate() && event.PrevKv == nil {
				server.lock.Unlock()
				return false // the previous value was compacted
			}
			server.apply(event)
		}
		server.revision = max(server.revision, response.Header.Revision)
		server.lock.Unlock()
	}
	return true
}

func (server *apiServer) apply(event *clientv3.Event) {
	key := string(event.Kv.Key)
	had, there := server.objects[key]
	if event.IsCreate() == there || there && !sameVersion(had, event.PrevKv) {
		server.t.Errorf("%s %s at %d, previously %v, doesn't continue from %v", event.Type, key, event.Kv.ModRevision, event.PrevKv, had)
	}
	server.events++
	if event.Type == clientv3.EventTypeDelete {
		delete(server.objects, key)
	} else {
		server.objects[key] = event.Kv
	}
}

// waitFor waits until the copy has reached a revision, and requests progress notifications meanwhile.
func (server *apiServer) waitFor(ctx context.Context, revision int64) {
	for ctx.Err() == nil {
		server.lock.Lock()
		reached := server.revision >= revision
		server.lock.Unlock()
		if reached {
			return
		}
		server.client.RequestProgress(ctx)
		time.Sleep(20 * time.Millisecond)
	}
	server.t.Errorf("a copy stays behind revision %d", revision)
}

// change adds one to an object, or creates it. The first attempt uses the version in the copy, and later ones use the version in
// the response.
func (server *apiServer) change(ctx context.Context, key string, acknowledged, indeterminate *atomic.Int64) {
	server.lock.Lock()
	known := server.objects[key]
	server.lock.Unlock()
	for ctx.Err() == nil {
		count, revision := int64(0), int64(0)
		if known != nil {
			count, revision = countIn(known), known.ModRevision
		}
		put, err := server.client.Kubernetes.OptimisticPut(ctx, key, object(count+1), revision, kubernetes.PutOptions{GetOnFailure: true})
		switch {
		case err != nil:
			indeterminate.Add(1)
			time.Sleep(backoff)
		case put.Succeeded:
			acknowledged.Add(1)
			return
		default:
			known = put.KV
		}
	}
}

func (server *apiServer) remove(ctx context.Context, key string) {
	revision := int64(0)
	for ctx.Err() == nil {
		deleted, err := server.client.Kubernetes.OptimisticDelete(ctx, key, revision, kubernetes.DeleteOptions{GetOnFailure: true})
		if err == nil && (deleted.Succeeded && revision > 0 || deleted.KV == nil) {
			return
		}
		if err == nil {
			revision = deleted.KV.ModRevision
		} else {
			time.Sleep(backoff)
		}
	}
}

// recordEvents writes events of pods, which expire after a while. Many events share a lease.
func (server *apiServer) recordEvents(ctx context.Context, count int) {
	lease := clientv3.LeaseID(0)
	for i := 0; i < count && ctx.Err() == nil; {
		if lease == 0 {
			if granted, err := server.client.Grant(ctx, shortTTL); err == nil {
				lease = granted.ID
			} else {
				time.Sleep(backoff)
			}
			continue
		}
		_, err := server.client.Kubernetes.OptimisticPut(ctx, fmt.Sprint(server.prefix, i), object(0), 0, kubernetes.PutOptions{LeaseID: lease})
		if err == nil {
			i++
		}
		if err != nil || i%1000 == 0 {
			lease = 0 // the old lease may have expired
		}
	}
}

// checkLists compares pages with a stream at the same revision, while objects change. compared is the number of compared lists.
func (server *apiServer) checkLists(ctx context.Context, compared *atomic.Int64) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		objects, revision, err := server.list(ctx)
		if err != nil {
			continue
		}
		stream, err := server.client.GetStream(ctx, server.prefix, clientv3.WithPrefix(), clientv3.WithRev(revision))
		if err != nil {
			continue
		}
		whole, err := clientv3.GetStreamToGetResponse(stream)
		if err != nil {
			continue
		}
		same := len(whole.Kvs) == len(objects)
		for _, kv := range whole.Kvs {
			same = same && objects[string(kv.Key)] != nil && sameVersion(kv, objects[string(kv.Key)])
		}
		if !same {
			server.t.Errorf("revision %d has %d objects in pages, and %d in a stream, or other ones", revision, len(objects), len(whole.Kvs))
		}
		compared.Add(1)
	}
}

// compactNowAndThen is one of several compactors, which use the version of a key to agree on whose turn it is. Each turn
// compacts everything older than one interval.
func compactNowAndThen(ctx context.Context, client *clientv3.Client, compactions *atomic.Int64) {
	turn, revision := int64(0), int64(0)
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		taken, err := client.Txn(ctx).If(clientv3.Compare(clientv3.Version(compactedKey), "=", turn)).
			Then(clientv3.OpPut(compactedKey, fmt.Sprint(revision))).Else(clientv3.OpGet(compactedKey)).Commit()
		if err != nil {
			continue
		}
		if !taken.Succeeded {
			turn = taken.Responses[0].GetResponseRange().Kvs[0].Version
		} else {
			turn++
			if revision > 0 {
				if _, err := client.Compact(ctx, revision); err == nil {
					compactions.Add(1)
				}
			}
		}
		revision = taken.Header.Revision
	}
}
