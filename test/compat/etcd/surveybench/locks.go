// Locks and elections.

package main

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

const (
	handOversMin, handOversMax = 20, 300
	handOversBudget            = 250 * time.Millisecond // of the members' CPU time
	stallTimeout               = 10 * time.Second
)

// newContender returns the calls of a new client of the lock, with a lease of its own.
func newContender(name string) (lock, unlock func()) {
	session := must(concurrency.NewSession(client, concurrency.WithTTL(longTTL)))
	lease := int64(session.Lease())
	ownKey := fmt.Sprintf("%s/%x", name, lease)
	switch via {
	case "mutex":
		mutex := concurrency.NewMutex(session, name)
		return func() { succeed(mutex.Lock(ctx)) }, func() { succeed(mutex.Unlock(ctx)) }
	case "election":
		election := concurrency.NewElection(session, name)
		return func() { succeed(election.Campaign(ctx, "me")) }, func() { succeed(election.Resign(ctx)) }
	case "service":
		service := v3lockpb.NewLockClient(client.ActiveConnection())
		return func() { must(service.Lock(ctx, &v3lockpb.LockRequest{Name: []byte(name), Lease: lease})) },
			func() { must(service.Unlock(ctx, &v3lockpb.UnlockRequest{Key: []byte(ownKey)})) }
	case "gateway":
		return func() { post("/v3/lock/lock", object{"name": toBase64(name), "lease": fmt.Sprint(lease)}) },
			func() { post("/v3/lock/unlock", object{"key": toBase64(ownKey)}) }
	}
	path := fmt.Sprintf("/v1/locks/%s?lease=%d", url.PathEscape(name), lease)
	return func() { call("POST", path, nil) }, func() { call("DELETE", path, nil) }
}

// locks lets n clients queue, which is the part "enter" if enter=1, and then counts hand-overs. A client that releases the lock
// queues again.
func locks(n int) {
	var holders atomic.Int64
	start, held, release := make(chan struct{}), make(chan struct{}), make(chan struct{})
	each(n, 32, 0, func(int) {
		lock, unlock := newContender(strings.TrimSuffix(prefix, "/"))
		go func() {
			<-start
			for {
				lock()
				check(holders.Add(1) == 1, "two clients hold the lock")
				held <- struct{}{}
				<-release
				holders.Add(-1)
				unlock()
			}
		}()
	})

	if isSet("enter") {
		begin("enter")
	}
	watching, stop := context.WithCancel(ctx)
	queued := client.Watch(watching, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-queued
	close(start)
	<-held
	for count := 0; count < n; {
		count += len((<-queued).Events)
	}
	stop()
	if isSet("enter") {
		end(n, nil)
	}

	begin("")
	count, until := 0, membersCPU()+handOversBudget
	for ; count < handOversMax && (count < handOversMin || membersCPU() < until); count++ {
		release <- struct{}{}
		select {
		case <-held:
		case <-time.After(stallTimeout):
			fail("the lock has stalled after", count, "hand-overs")
		}
	}
	end(count, nil)
}
