// Transactions of several shapes.

package main

import (
	"bytes"
	"math/rand/v2"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// transaction is one transaction in the forms of all three interfaces.
type transaction struct {
	compares      []clientv3.Cmp
	operations    []clientv3.Op
	gateway, rest map[string][]object
}

func (t *transaction) compare(i int) {
	t.compares = append(t.compares, clientv3.Compare(clientv3.Value(key(i)), "=", value(i)))
	t.gateway["compare"] = append(t.gateway["compare"], object{"key": toBase64(key(i)), "target": "VALUE", "value": toBase64(value(i))})
	t.rest["if"] = append(t.rest["if"], object{"k": key(i), "v": value(i)})
}

func (t *transaction) put(i int) {
	t.operations = append(t.operations, clientv3.OpPut(key(i), value(i)))
	t.gateway["success"] = append(t.gateway["success"], object{"request_put": object{"key": toBase64(key(i)), "value": toBase64(value(i))}})
	t.rest["then"] = append(t.rest["then"], object{"op": "put", "k": key(i), "v": value(i)})
}

func (t *transaction) get(i int) {
	t.operations = append(t.operations, clientv3.OpGet(key(i)))
	t.gateway["success"] = append(t.gateway["success"], object{"request_range": object{"key": toBase64(key(i))}})
	t.rest["then"] = append(t.rest["then"], object{"op": "get", "k": key(i)})
}

// nest wraps the operations in a further transaction. It works only with gRPC.
func (t *transaction) nest(int) {
	exists := clientv3.Compare(clientv3.Version(key(0)), ">", 0)
	t.operations = []clientv3.Op{clientv3.OpTxn([]clientv3.Cmp{exists}, t.operations, nil)}
}

// prepareTransaction writes the keys that a transaction of this shape and size needs, and returns the transaction.
func prepareTransaction(shape string, n int) *transaction {
	t := &transaction{gateway: map[string][]object{"compare": {}, "success": {}}, rest: map[string][]object{"if": {}, "then": {}}}
	repeat := func(add func(i int)) {
		for i := range n {
			add(i)
		}
	}
	keys := n
	switch shape {
	case "compares":
		repeat(t.compare)
		t.put(0)
	case "read-only":
		repeat(t.compare)
		t.get(0)
	case "gets":
		repeat(t.get)
	case "puts":
		repeat(t.put)
		keys = 1
	case "nested":
		t.put(0)
		repeat(t.nest)
		keys = 1
	case "range": // only with gRPC
		t.compares = []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(prefix), ">", 0).WithPrefix()}
		t.put(0)
	default:
		fail("unknown shape", shape)
	}
	fill(keys)
	return t
}

func txn(n int) {
	t := prepareTransaction(text("shape", ""), n)
	path, body := "/v3/kv/txn", toJSON(t.gateway)
	if via == "rest" {
		path, body = "/v1/txn", toJSON(t.rest)
	}
	timed("", 2000, 8, 125, func(int) {
		if via == "grpc" {
			check(must(client.Txn(ctx).If(t.compares...).Then(t.operations...).Commit()).Succeeded, "the transaction failed")
		} else {
			check(bytes.Contains(call("POST", path, body), []byte(`"succeeded":true`)), "the transaction failed")
		}
	})
}

// swaps lets n clients compare and swap one key, all starting together, as the members of Grafana's ring do. Before a retry, a
// client pauses at random for up to pause_ms. The result has the number of clients that gave up, in all rounds, as `lost`.
func swaps(n int) {
	const rounds, tries = 15, 10
	clients := make([]*clientv3.Client, n)
	for i := range clients {
		clients[i] = connect("")
		must(clients[i].Put(ctx, prefix, value(i)))
	}
	swap := func(own *clientv3.Client, next string) bool {
		version := must(own.Get(ctx, prefix)).Kvs[0].Version
		return must(own.Txn(ctx).If(clientv3.Compare(clientv3.Version(prefix), "=", version)).Then(clientv3.OpPut(prefix, next)).Commit()).Succeeded
	}
	pause := time.Duration(number("pause_ms", 0)) * time.Millisecond

	var lost atomic.Int64
	begin("")
	for round := range rounds {
		each(n, n, 0, func(i int) {
			next := value(round*n + i)
			for try := 1; !swap(clients[i], next); try++ {
				if try == tries {
					lost.Add(1)
					return
				}
				time.Sleep(rand.N(pause + 1))
			}
		})
	}
	end(rounds*n, object{"lost": lost.Load()})
}
