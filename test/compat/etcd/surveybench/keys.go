// Puts, gets and deletes.

package main

import (
	"net/url"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const transactionBytesMax = 800_000 // fits into etcd's default limit of a request

func restPath(key string) string { return "/v1/data/" + url.PathEscape(key) }

// fill makes n puts, in transactions of `batch`, and returns the revision. With `keys`, it writes only so many keys, in turns.
func fill(n int, options ...clientv3.OpOption) int64 {
	batch, keys := min(number("batch", 100), max(1, transactionBytesMax/valueBytes())), number("keys", n)
	each((n+batch-1)/batch, max(4, 64/batch), 0, func(b int) {
		var puts []clientv3.Op
		for i := b * batch; i < min(n, (b+1)*batch); i++ {
			puts = append(puts, clientv3.OpPut(key(i%keys), value(i), options...))
		}
		must(client.Txn(ctx).Then(puts...).Commit())
	})
	return must(client.Get(ctx, key(0))).Header.Revision
}

func timedFill(n int) {
	begin("")
	revision := fill(n)
	end(1, object{"revision": revision})
}

// preparePut encodes the request at once, so that the timed part only sends it.
func preparePut(key, value string) (send func()) {
	switch via {
	case "gateway":
		body := toJSON(object{"key": toBase64(key), "value": toBase64(value)})
		return func() { call("POST", "/v3/kv/put", body) }
	case "rest":
		return func() { call("PUT", restPath(key), []byte(value)) }
	case "restjson":
		request := object{"k": key, "v": value}
		if text("kind", "") == "binary" {
			request = object{"k": key, "v_base64": toBase64(value)}
		}
		body := toJSON(request)
		return func() { call("POST", "/v1/data", body) }
	}
	return func() { must(client.Put(ctx, key, value)) }
}

func get(key string) {
	var size int
	switch via {
	case "gateway":
		size = len(post("/v3/kv/range", object{"key": toBase64(key)}))
	case "rest":
		size = len(call("GET", restPath(key), nil, "Accept", "application/octet-stream"))
	case "restjson":
		size = len(call("GET", restPath(key), nil))
	default:
		size = len(must(client.Get(ctx, key, clientv3.WithRev(int64(number("rev", 0))))).Kvs[0].Value)
	}
	check(size >= valueBytes(), "a value is too short")
}

func deleteKey(key string) {
	switch via {
	case "gateway":
		post("/v3/kv/deleterange", object{"key": toBase64(key)})
	case "grpc":
		check(must(client.Delete(ctx, key)).Deleted == 1, "a key wasn't deleted")
	default:
		call("DELETE", restPath(key), nil)
	}
}

// values puts up to n keys, and gets them. With delete=1, it then deletes them.
func values(n int) {
	var puts []func()
	for i := range n {
		puts = append(puts, preparePut(key(i), value(i)))
	}
	workers := number("workers", 8)
	n = timed("put", n, workers, max(200, valueBytes()/500), func(i int) { puts[i]() })
	timed("get", 4*n, workers, 100, func(i int) { get(key(i % n)) })
	if isSet("delete") {
		timed("delete", n, workers, 150, func(i int) { deleteKey(key(i)) })
	}
}

func gets(n int) { timed("", 5000, 8, 75, func(i int) { get(key(i % n)) }) }

// latency sends one request at a time, and reports the median of their times as p50.
func latency(n int) {
	median := func(part string, f func(i int)) int {
		var seconds []float64
		begin(part)
		count := each(n, 1, 250, func(i int) {
			sent := time.Now()
			f(i)
			seconds = append(seconds, time.Since(sent).Seconds())
		})
		slices.Sort(seconds)
		end(count, object{"p50": seconds[len(seconds)/2]})
		return count
	}

	written := median("put", func(i int) { preparePut(key(i), value(i))() })
	median("get", func(i int) { get(key(i % written)) })
	if via == "grpc" {
		events := client.Watch(ctx, "latency", clientv3.WithCreatedNotify())
		<-events
		median("watch", func(int) {
			go client.Put(ctx, "latency", "x")
			<-events
		})
	}
}

func deletePrefix(n int) {
	timedOnce("", func() {
		switch via {
		case "gateway":
			post("/v3/kv/deleterange", gatewayPrefix())
		case "rest":
			call("DELETE", "/v1/data?prefix="+url.QueryEscape(prefix), nil)
		default:
			check(must(client.Delete(ctx, prefix, clientv3.WithPrefix())).Deleted == int64(n), "not all keys were deleted")
		}
	})
}

func compact(int) {
	revision := must(client.Put(ctx, "last", "x")).Header.Revision
	timedOnce("", func() { must(client.Compact(ctx, revision, clientv3.WithCompactPhysical())) })
}
