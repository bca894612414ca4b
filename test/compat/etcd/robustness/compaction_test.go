//go:build suite

package robustness

import (
	"context"
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

var compact = flag.Bool("compact", false, "add etcd's client that compacts ten times a second")

// restartingCompactor restarts etcd's compacting client after one particular panic. That client picks a random revision
// between its last one and that of a member's Status. Unlike etcd, a new member responds to Status before it has caught
// up ("Requests right after a start" in docs/reference/etcd.md), so the range can be empty. Only faults that
// start a member may use it.
type restartingCompactor struct {
	traffic.Traffic
	t *testing.T
}

func (r restartingCompactor) RunCompactLoop(ctx context.Context, c *client.RecordingClient, p traffic.RunCompactLoopParam) {
	defer func() {
		if reason := recover(); reason == "invalid argument to Int63n" {
			r.t.Log("restarting the compacting client, since a Status had an older revision")
			r.RunCompactLoop(ctx, c, p)
		} else if reason != nil {
			panic(reason)
		}
	}()
	r.Traffic.RunCompactLoop(ctx, c, p)
}

// watchingCompactor replaces etcd's compacting client if a fault kills all members that have data. That client may
// reconnect before any watcher does, and compact revisions that the checkers need, but that nobody has seen. This one
// has its own watcher, and compacts only what that has recorded. The members' watchers can still fall behind.
type watchingCompactor struct {
	traffic.Traffic
	t        *testing.T
	watchers *client.ClientSet
}

func (w watchingCompactor) RunCompactLoop(ctx context.Context, c *client.RecordingClient, p traffic.RunCompactLoopParam) {
	watcher, err := w.watchers.NewClient(c.Endpoints())
	if !assert.NoError(w.t, err) {
		return
	}
	defer watcher.Close()

	seen := int64(1) // the revision of an empty store
	responses, ticks := watcher.Watch(ctx, "", seen+1, true, false, false), time.Tick(p.Period)
	for {
		select {
		case <-p.Finish:
			return
		case response, isOpen := <-responses:
			if !isOpen || response.Err() != nil {
				w.t.Errorf("the compactor's watch ended after revision %d: %v", seen, response.Err())
				return
			}
			for _, event := range response.Events {
				seen = event.Kv.ModRevision
			}
		case <-ticks:
			c.Compact(ctx, seen) // the checkers judge the response
		}
	}
}

// compactions returns the compactions that succeeded, and those whose outcome is unknown. It omits the rejected ones.
func compactions(seen []report.ClientReport) (succeeded, unknown []model.EtcdRequest) {
	for _, one := range seen {
		for _, call := range one.KeyValue {
			request, response := call.Input.(model.EtcdRequest), call.Output.(model.MaybeEtcdResponse)
			if response.Compact != nil {
				succeeded = append(succeeded, request)
			} else if request.Type == model.Compact && response.Error != "" {
				unknown = append(unknown, request)
			}
		}
	}
	return succeeded, unknown
}

// requireCompacted checks that each member has dropped its history. etcd's client ignores errors, so the checkers would
// also accept a run in which every compaction failed.
func requireCompacted(t *testing.T, cluster *e2e.EtcdProcessCluster, succeeded []model.EtcdRequest) {
	require.NotEmpty(t, succeeded, "no compaction succeeded")
	revision := succeeded[len(succeeded)-1].Compact.Revision
	t.Logf("%d compactions succeeded, up to revision %d", len(succeeded), revision)

	for _, member := range cluster.Procs {
		reader, err := clientv3.New(clientv3.Config{Endpoints: member.EndpointsGRPC(), Logger: zap.NewNop()})
		require.NoError(t, err)
		defer reader.Close()
		_, err = reader.Get(t.Context(), "any key", clientv3.WithRev(revision-1))
		require.ErrorIs(t, err, rpctypes.ErrCompacted, member.Config().Name)
	}
}
