//go:build suite

package robustness

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// etcd's own watchers request progress only after a silence, and they watch all keys. So they hardly ever get a notification
// while clients write, which is when a wrong one could skip an event. The watchers in this file behave like Kubernetes' API
// server: they watch keys that change rarely, and keep requesting progress. After a request, Coracle also sends notifications
// of its own accord. etcd's checkers verify that none of them overtakes an event.

const (
	progressRequestInterval = 100 * time.Millisecond // as in the API server
	followTime              = 500 * time.Millisecond // then a watcher picks another key
)

// requestProgress starts a watcher at each endpoint. It returns a function that stops them, and waits for that.
func requestProgress(t *testing.T, endpoints []string, clients *client.ClientSet) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var watchers sync.WaitGroup
	for _, endpoint := range endpoints {
		watchers.Go(func() {
			c, err := clients.NewClient([]string{endpoint})
			if !assert.NoError(t, err) {
				return
			}
			defer c.Close()
			for latest := (change{revision: 1}); ctx.Err() == nil; {
				latest = follow(ctx, c, latest)
			}
		})
	}
	return func() {
		cancel()
		watchers.Wait()
	}
}

type change struct {
	key      string
	revision int64
}

// follow watches the key of a change for a while. It starts at that change, so the watch first has to catch up. A second watch,
// of all keys, finds the change to follow next.
func follow(ctx context.Context, c *client.RecordingClient, first change) (latest change) {
	const withPrefix, withProgress, withPrevious = true, true, true
	ctx, cancel := context.WithTimeout(ctx, followTime)
	defer cancel()
	followed := c.Watch(ctx, first.key, first.revision, withPrefix, withProgress, !withPrevious)
	all := c.Watch(ctx, "", first.revision, withPrefix, !withProgress, !withPrevious)

	latest = first
	for ticks := time.Tick(progressRequestInterval); ; {
		select {
		case <-ctx.Done():
			return latest
		case <-ticks:
			c.RequestProgress(ctx) // it fails if the member is down
		case _, isOpen := <-followed: // the client records the responses for the checkers
			if !isOpen {
				followed = nil
			}
		case response, isOpen := <-all:
			if !isOpen {
				all = nil
			}
			latest.revision = max(latest.revision, response.CompactRevision)
			for _, event := range response.Events {
				latest = change{string(event.Kv.Key), event.Kv.ModRevision}
			}
		}
	}
}

// requireExtraProgress checks that the checkers have something to judge. Both watches of a client get the responses to its requests,
// but only the followed key gets further notifications.
func requireExtraProgress(t *testing.T, reports []report.ClientReport) {
	counts := map[bool]int{} // by whether the watch asked for notifications
	for _, watcher := range reports {
		for _, watch := range watcher.Watch {
			for _, response := range watch.Responses {
				if response.IsProgressNotify {
					counts[watch.Request.WithProgressNotify]++
				}
			}
		}
	}
	t.Logf("%d progress notifications for watches with progress_notify, and %d for those without", counts[true], counts[false])
	require.Greater(t, counts[true], counts[false])
}
