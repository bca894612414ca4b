//go:build suite

// Package robustness runs etcd's own checkers on the responses of nodes that are killed, replaced and partitioned.
//
// The checkers are those of etcd's robustness tests. The responses must be linearizable, and watches must keep all of
// etcd's guarantees (ordered, unique, atomic, resumable, reliable, bookmarkable). The checkers also need the order of
// all changes. For an etcd, they read it from its log. Here it comes from a watcher of each member, and these must
// agree.
package robustness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"golang.org/x/sync/errgroup"
	health "google.golang.org/grpc/health/grpc_health_v1"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

func TestMain(m *testing.M) {
	traffic.RequestTimeout = time.Second // requests without a response make the check much longer
	framework.E2eTestRunner.TestMain(m)
}

func TestKillPuts(t *testing.T)          { test(t, traffic.EtcdPutDeleteLease, failpoint.KillFailpoint) }
func TestKillKubernetes(t *testing.T)    { test(t, traffic.Kubernetes, failpoint.KillFailpoint) }
func TestReplacePuts(t *testing.T)       { test(t, traffic.EtcdPutDeleteLease, failpoint.MemberReplace) }
func TestReplaceKubernetes(t *testing.T) { test(t, traffic.Kubernetes, failpoint.MemberReplace) }
func TestCutOffPuts(t *testing.T) {
	test(t, traffic.EtcdPutDeleteLease, failpoint.BlackholePeerNetwork)
}
func TestDelayKubernetes(t *testing.T) { test(t, traffic.Kubernetes, failpoint.DelayPeerNetwork) }
func TestDropKubernetes(t *testing.T)  { test(t, traffic.Kubernetes, failpoint.DropPeerNetwork) }

// With these requests, many compactions end at the revision of a delete. That is where etcd has lost events.
func TestKillDeletes(t *testing.T) { test(t, traffic.EtcdDelete, failpoint.KillFailpoint) }
func TestKillKubernetesDeletes(t *testing.T) {
	test(t, traffic.KubernetesCreateDelete, failpoint.KillFailpoint)
}

// No minimum rate is required, because the machine may be busy.
var load = traffic.Profile{
	KeyValue: &traffic.KeyValue{
		MaximalQPS:                     200,
		BurstableQPS:                   200,
		MemberClientCount:              6,
		ClusterClientCount:             2,
		MaxNonUniqueRequestConcurrency: 3,
	},
	Watch: &traffic.WatchDefault,
}

var options = []e2e.EPClusterOption{
	e2e.WithClusterSize(3), e2e.WithSnapshotCount(100), e2e.WithWatchProcessNotifyInterval(100 * time.Millisecond),
	e2e.WithIsPeerTLS(true), e2e.WithPeerProxy(true),
}

func test(t *testing.T, requests traffic.Traffic, fault failpoint.Failpoint) {
	e2e.BeforeTest(t)
	cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t, options...)
	require.NoError(t, err)
	defer cluster.Close()
	check(t, cluster, requests, untilServing(fault, cluster))
}

// etcd's framework expects SERVING from every member as soon as a network fault ends, since etcd always reports that.
// Coracle reports it once the member can serve again. At worst, a TLS handshake has lost bytes and times out after 10 s.
const reconnectTime = 15 * time.Second

type networkFault struct {
	failpoint.Failpoint
	cluster *e2e.EtcdProcessCluster
}

func untilServing(fault failpoint.Failpoint, cluster *e2e.EtcdProcessCluster) failpoint.Failpoint {
	if fault != failpoint.DropPeerNetwork && fault != failpoint.BlackholePeerNetwork {
		return fault
	}
	return networkFault{fault, cluster}
}

func (f networkFault) Inject(
	ctx context.Context, t *testing.T, log *zap.Logger, victims *e2e.EtcdProcessCluster, start time.Time, ids identity.Provider,
) ([]report.ClientReport, error) {
	reports, err := f.Failpoint.Inject(ctx, t, log, victims, start, ids)
	healed := time.Now()
	for _, member := range f.cluster.Procs {
		for !isServing(ctx, member) && time.Since(healed) < reconnectTime {
			time.Sleep(50 * time.Millisecond)
		}
	}
	log.Info("Waited for the members to serve", zap.Duration("time", time.Since(healed)))
	return reports, err
}

func isServing(ctx context.Context, member e2e.EtcdProcess) bool {
	connection, err := clientv3.New(clientv3.Config{Endpoints: member.EndpointsGRPC(), Logger: zap.NewNop()})
	if err != nil {
		return false
	}
	defer connection.Close()
	response, err := health.NewHealthClient(connection.ActiveConnection()).Check(ctx, &health.HealthCheckRequest{})
	return err == nil && response.Status == health.HealthCheckResponse_SERVING
}

func check(t *testing.T, cluster *e2e.EtcdProcessCluster, requests traffic.Traffic, fault failpoint.Failpoint) {
	log := zaptest.NewLogger(t)
	defer showLogsIfFailed(t, cluster)
	seen, watched := run(t, log, cluster, requests, fault)
	require.NoError(t, client.CheckEndOfTestHashKV(t.Context(), cluster))

	succeeded, unknown := compactions(seen)
	if *compact {
		requireCompacted(t, cluster, succeeded)
	}
	// Watchers don't see compactions. The checkers assume that one without a response had no effect, unless it is in this
	// list. At the end of the list, it may have taken effect at any time after it was sent, or never.
	persisted := slices.Concat(changes(t, watched), unknown)

	rules := validate.Config{ExpectRevisionUnique: requests.ExpectUniqueRevision()}
	all := slices.Concat(seen, watched)
	result := validate.ValidateAndReturnVisualize(log, rules, all, persisted, 5*time.Minute)
	if result.Error() != nil {
		path := filepath.Join(os.TempDir(), t.Name()+".html")
		require.NoError(t, result.Linearization.Visualize(log, path))
		t.Errorf("%v; %s shows the requests", result.Error(), path)
	}
}

func showLogsIfFailed(t *testing.T, cluster *e2e.EtcdProcessCluster) {
	for _, member := range cluster.Procs {
		if t.Failed() && member.IsRunning() {
			t.Logf("the log of %s since its last start:\n%s", member.Config().Name, strings.Join(member.Logs().Lines(), ""))
		}
	}
}

// run returns the requests and responses of the clients, and the events of the watchers of all keys, one at each member.
func run(
	t *testing.T, log *zap.Logger, cluster *e2e.EtcdProcessCluster, requests traffic.Traffic, fault failpoint.Failpoint,
) (seen, watched []report.ClientReport) {
	ids, start := identity.NewIDProvider(), time.Now()
	clients, watchers := client.NewSet(ids, start), client.NewSet(ids, start)
	defer clients.Close()
	defer watchers.Close()
	requesters := client.NewSet(ids, start)
	defer requesters.Close()
	injected := make(chan report.FailpointInjection, 1)
	last := make(chan int64, 1) // revision
	profile := load
	if *compact {
		profile.Compaction = &traffic.CompactionFrequent
		kills := fault.Name() == failpoint.KillFailpoint.Name() || fault.Name() == lostDisk{}.Name()
		if hasWitness := len(cluster.Procs) == 2; kills && hasWitness {
			requests = watchingCompactor{requests, t, watchers}
		} else if kills || fault.Name() == failpoint.MemberReplace.Name() {
			requests = restartingCompactor{requests, t}
		}
	}

	group, ctx := errgroup.WithContext(t.Context())
	group.Go(func() error {
		defer close(injected)
		stopRequesters := requestProgress(t, cluster.EndpointsGRPC(), requesters)
		defer stopRequesters()
		time.Sleep(time.Second)
		done, err := failpoint.Inject(ctx, t, log, cluster, fault, start, ids)
		if err != nil {
			return fmt.Errorf("%s: %w", fault.Name(), err)
		}
		time.Sleep(time.Second)
		stopRequesters() // before the last write, so that the other watchers see every revision that these have seen
		injected <- done.FailpointInjection
		return nil
	})
	group.Go(func() error {
		defer close(last)
		reports := traffic.SimulateTraffic(ctx, t, log, cluster, profile, requests, injected, clients)
		last <- report.OperationsMaxRevision(reports)
		return nil
	})
	group.Go(func() error {
		return client.CollectClusterWatchEvents(context.WithoutCancel(ctx), client.CollectClusterWatchEventsParam{
			Lg: log, Endpoints: cluster.EndpointsGRPC(), MaxRevisionChan: last, ClientSet: watchers,
		})
	})
	require.NoError(t, group.Wait())
	requireExtraProgress(t, requesters.Reports())
	return slices.Concat(clients.Reports(), requesters.Reports()), watchers.Reports()
}

// changes returns the request that created each revision, from the first one on.
func changes(t *testing.T, watched []report.ClientReport) []model.EtcdRequest {
	revisions := map[int64][]model.EtcdOperation{}
	for _, watcher := range watched {
		own := map[int64][]model.EtcdOperation{}
		for _, watch := range watcher.Watch {
			for _, response := range watch.Responses {
				if response.Error != "" {
					t.Logf("client %d's watch from revision %d ended: %s", watcher.ClientID, watch.Request.Revision, response.Error)
				}
				for _, event := range response.Events {
					own[event.Revision] = append(own[event.Revision], operation(event.Event))
				}
			}
		}
		for revision, operations := range own {
			if known := revisions[revision]; known != nil && !reflect.DeepEqual(known, operations) {
				t.Fatalf("members disagree on revision %d: %+v, %+v", revision, known, operations)
			}
			revisions[revision] = operations
		}
	}
	made := []model.EtcdRequest{}
	for revision := int64(2); len(made) < len(revisions); revision++ {
		require.NotEmpty(t, revisions[revision], "no watcher saw revision %d", revision)
		request := model.TxnRequest{OperationsOnSuccess: revisions[revision]}
		made = append(made, model.EtcdRequest{Type: model.Txn, Txn: &request})
	}
	return made
}

func operation(event model.Event) model.EtcdOperation {
	if event.Type == model.DeleteOperation {
		return model.EtcdOperation{Type: event.Type, Delete: model.DeleteOptions{Key: event.Key}}
	}
	return model.EtcdOperation{Type: event.Type, Put: model.PutOptions{Key: event.Key, Value: event.Value}}
}
