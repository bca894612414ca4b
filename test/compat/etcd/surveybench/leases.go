// Leases.

package main

import (
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	longTTL        = 3600 // no such lease expires during the survey
	renewalsAtOnce = 64
)

// leases calls each method on n leases, and then on one lease with 4n keys.
func leases(n int) {
	ids := make([]clientv3.LeaseID, n)
	timed("grant", n, 32, 0, func(i int) { ids[i] = must(client.Grant(ctx, longTTL)).ID })
	stream := must(etcdserverpb.NewLeaseClient(client.ActiveConnection()).LeaseKeepAlive(ctx))
	timed("keepalive", 5000, 1, 75, func(i int) {
		succeed(stream.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(ids[i%n])}))
		check(must(stream.Recv()).TTL > 0, "a lease wasn't renewed")
	})
	timed("renewals-at-once", 500, 1, 75, func(round int) {
		for i := range renewalsAtOnce {
			succeed(stream.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(ids[(round*renewalsAtOnce+i)%n])}))
		}
		for range renewalsAtOnce {
			check(must(stream.Recv()).TTL > 0, "a lease wasn't renewed")
		}
	})
	timed("keepalive-once", 5000, 8, 75, func(i int) { must(client.KeepAliveOnce(ctx, ids[i%n])) })
	timed("keepalive.gateway", 5000, 8, 75, func(i int) { post("/v3/lease/keepalive", object{"ID": fmt.Sprint(int64(ids[i%n]))}) })
	timed("ttl", 5000, 8, 75, func(i int) { must(client.TimeToLive(ctx, ids[i%n])) })
	timed("list", 500, 1, 60, func(int) { check(len(must(client.Leases(ctx)).Leases) >= n, "leases are missing") })
	timed("list.gateway", 500, 1, 60, func(int) { post("/v3/lease/leases", object{}) })
	timed("revoke", n, 32, 0, func(i int) { must(client.Revoke(ctx, ids[i])) })

	id := must(client.Grant(ctx, longTTL)).ID
	begin("attach-keys")
	fill(4*n, clientv3.WithLease(id))
	end(4*n, nil)
	timed("ttl-with-keys", 500, 1, 60, func(int) {
		check(len(must(client.TimeToLive(ctx, id, clientv3.WithAttachedKeys())).Keys) == 4*n, "keys are missing")
	})
	timedOnce("revoke-with-keys", func() { must(client.Revoke(ctx, id)) })
}

// grantOverHTTP returns the ID in decimal.
func grantOverHTTP() (id string) {
	if via == "rest" {
		id = field(call("POST", fmt.Sprint("/v1/leases?ttl=", longTTL), nil), "lease")
	} else {
		id = field(post("/v3/lease/grant", object{"TTL": longTTL}), "ID")
	}
	check(id != "", "a grant returned no lease")
	return id
}

// httpLeases grants, renews, shows and revokes n leases through REST or the gateway.
func httpLeases(n int) {
	ids := make([]string, n)
	request := func(restMethod, restSuffix, gatewayMethod string) func(i int) {
		if via == "rest" {
			return func(i int) { call(restMethod, "/v1/leases/"+ids[i%n]+restSuffix, nil) }
		}
		return func(i int) { post("/v3/lease/"+gatewayMethod, object{"ID": ids[i%n]}) }
	}
	timed("grant", n, 32, 0, func(i int) { ids[i] = grantOverHTTP() })
	timed("keepalive", 5000, 8, 75, request("POST", "/keepalive", "keepalive"))
	timed("ttl", 5000, 8, 75, request("GET", "", "timetolive"))
	timed("revoke", n, 32, 0, request("DELETE", "", "revoke"))
}

// putsWithTTL gives each put a lease of its own. That takes one request with REST, and two with the gateway.
func putsWithTTL(n int) {
	keys := number("keys", n)
	timed("", n, 16, 300, func(i int) {
		if via == "rest" {
			call("PUT", fmt.Sprint(restPath(key(i%keys)), "?ttl=", longTTL), []byte("x"))
		} else {
			post("/v3/kv/put", object{"key": toBase64(key(i % keys)), "value": toBase64("x"), "lease": grantOverHTTP()})
		}
	})
}

// expiry puts n keys with leases of 3 s. It reports the seconds from the last put to the last deletion as `gone`.
func expiry(n int) {
	deletions := client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithFilterPut())
	begin("")
	each(n, 64, 0, func(i int) { must(client.Put(ctx, key(i), "x", clientv3.WithLease(must(client.Grant(ctx, 3)).ID))) })
	granted := time.Now()
	for left := n; left > 0; {
		left -= len((<-deletions).Events)
	}
	end(n, object{"gone": time.Since(granted).Seconds()})
}
