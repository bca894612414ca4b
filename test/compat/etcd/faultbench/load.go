package main

// The load is an open loop: each request is sent when it is due, whatever became of the earlier ones, and its latency
// counts from then. Times are relative to the beginning of the faults.

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	clientCount    = 12
	keyCount       = 1000
	requestTimeout = 5 * time.Second
	noiseBytes     = 16 << 20 // values are cut from this much random data, so that they don't compress

	beforeLength, recoveryLength, healedLength = 3 * time.Second, 3 * time.Second, 3 * time.Second

	// All clients watch this key. Its value is the time at which its put was due.
	tickKey      = "tick"
	tickInterval = 100 * time.Millisecond
)

// A client holds a lease and a watch, besides sending requests.
type client struct {
	*clientv3.Client
	pinned               bool
	leaseLost, watchLost atomic.Bool
	latestTickNs         atomic.Int64
	renewalGapNs         atomic.Int64 // the longest time between two renewals
}

type request struct {
	client       *client
	due, latency time.Duration
	servedBy     uint64
	err          error
}

// knownMembers returns the endpoints of a client. With "mixed", each member has both kinds of clients.
func knownMembers(plan *faultPlan, index int) []*member {
	first := index % len(plan.members)
	switch {
	case *clientKind == "pinned", *clientKind == "mixed" && index < clientCount/2:
		return plan.members[first : first+1]
	case *clientKind == "healthy":
		return plan.healthyMembers()
	}
	return slices.Concat(plan.members[first:], plan.members[:first])
}

func startClient(ctx context.Context, plan *faultPlan, index int) (*client, error) {
	members, sourceByte := knownMembers(plan, index), firstClientByte+index
	if *sharedAddress {
		sourceByte = firstClientByte
	}
	connection, err := newClient(sourceByte, members)
	if err != nil {
		return nil, err
	}
	c := &client{Client: connection, pinned: len(members) == 1}
	c.latestTickNs.Store(int64(-beforeLength))

	granting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	lease, err := c.Grant(granting, int64(leaseTTL.Seconds()))
	if err != nil {
		return nil, err
	}
	renewals, err := c.KeepAlive(ctx, lease.ID)
	if err != nil {
		return nil, err
	}
	go func() {
		last := time.Now()
		for range renewals {
			c.renewalGapNs.Store(max(c.renewalGapNs.Load(), int64(time.Since(last))))
			last = time.Now()
		}
		c.leaseLost.Store(true)
	}()
	go c.watchTicks(ctx)
	return c, nil
}

func (c *client) watchTicks(ctx context.Context) {
	for response := range c.Watch(ctx, tickKey) {
		for _, event := range response.Events {
			if due, _ := strconv.ParseInt(string(event.Kv.Value), 10, 64); due > c.latestTickNs.Load() {
				c.latestTickNs.Store(due)
			}
		}
	}
	c.watchLost.Store(true)
}

func (r *request) send(ctx context.Context, origin time.Time, operation clientv3.Op) {
	ctx, cancel := context.WithDeadline(ctx, origin.Add(r.due+requestTimeout))
	defer cancel()
	response, err := r.client.Do(ctx, operation)
	r.latency, r.err = time.Since(origin)-r.due, err
	if err == nil && operation.IsPut() {
		r.servedBy = response.Put().Header.MemberId
	} else if err == nil {
		r.servedBy = response.Get().Header.MemberId
	}
}

// sendLoad alternates between puts and linearizable gets until `end`. Some of the puts are ticks.
func sendLoad(ctx context.Context, clients []*client, noise []byte, origin time.Time, end time.Duration) (requests []*request) {
	var inFlight sync.WaitGroup
	defer inFlight.Wait()
	nextTick := -beforeLength
	for number := 0; ; number++ {
		due := time.Duration(number)*time.Second/time.Duration(2**putsPerSecond) - beforeLength
		if due >= end || !pause(ctx, time.Until(origin.Add(due))) {
			return requests
		}

		key := fmt.Sprint("key/", rand.N(keyCount))
		operation := clientv3.OpGet(key)
		if isPut := number%2 == 0; isPut && due >= nextTick {
			operation, nextTick = clientv3.OpPut(tickKey, fmt.Sprint(due.Nanoseconds())), nextTick+tickInterval
		} else if isPut {
			operation = clientv3.OpPut(key, string(noise[rand.N(noiseBytes):][:*valueBytes]))
		}
		r := &request{client: clients[rand.N(len(clients))], due: due}
		requests = append(requests, r)
		inFlight.Go(func() { r.send(ctx, origin, operation) })
	}
}

func measure(ctx context.Context, c *cluster, plan *faultPlan) (*result, error) {
	noise := make([]byte, noiseBytes+*valueBytes)
	cryptorand.Read(noise)
	var clients []*client
	for index := range clientCount {
		started, err := startClient(ctx, plan, index)
		if err != nil {
			return nil, errors.Join(errors.New("a client didn't start"), err)
		}
		clients = append(clients, started)
	}

	origin, faultEnd := time.Now().Add(beforeLength), *earlyLength+*lateLength
	r := &result{FirstLeader: plan.firstLeader.name(), FaultBegin: origin.UTC()}
	var background sync.WaitGroup
	background.Go(func() {
		pause(ctx, time.Until(origin))
		faulty, cancel := context.WithDeadline(ctx, origin.Add(faultEnd))
		defer cancel()
		plan.inject(faulty)
	})
	background.Go(func() { // observes shortly before the faults end, which may change everything
		observedAt := faultEnd - 50*time.Millisecond
		pause(ctx, time.Until(origin.Add(observedAt)))
		for _, client := range clients {
			r.WatchLagsS = append(r.WatchLagsS, (observedAt - time.Duration(client.latestTickNs.Load())).Round(time.Millisecond).Seconds())
		}
		if leader, _ := c.leader(ctx); leader != noLeader {
			r.LateLeader = c.members[leader].name()
		}
	})
	requests := sendLoad(ctx, clients, noise, origin, faultEnd+recoveryLength+healedLength)
	background.Wait()

	r.summarize(plan, clients, requests)
	_, term := c.leader(ctx)
	if term == 0 {
		return nil, errors.New("no member responds after the faults")
	}
	r.NewTerms = term - plan.firstTerm
	return r, ctx.Err()
}
