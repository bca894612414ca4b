package tour

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	rangeKeys       = 6000
	rangeValueBytes = 1000
)

// largeRanges reads more than the server encodes in one step. Meanwhile, transactions write the first and the last key together, so
// a range must always contain both from the same transaction.
func largeRanges(t *testing.T, cluster *cluster) {
	ctx, client := limited(t), cluster.client(t)
	value := bytes.Repeat([]byte("v"), rangeValueBytes)
	for first := 0; first < rangeKeys; first += 100 {
		var puts []clientv3.Op
		for key := first; key < first+100; key++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("ranges/%06d", key), string(value)))
		}
		must(client.Txn(ctx).Then(puts...).Commit())(t)
	}
	writing, stop := context.WithCancel(ctx)
	written := make(chan int)
	go func() {
		rounds := 0
		for ; writing.Err() == nil; rounds++ {
			text := fmt.Sprint(rounds)
			client.Txn(writing).Then(clientv3.OpPut("ranges/", text), clientv3.OpPut("ranges/~", text)).Commit()
		}
		written <- rounds
	}()
	check := func(what string, response *clientv3.GetResponse, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		last := len(response.Kvs) - 1
		equal(t, what+": keys", len(response.Kvs), int(response.Count))
		equal(t, what+": more", response.More, false)
		if last != rangeKeys+1 || !bytes.Equal(response.Kvs[0].Value, response.Kvs[last].Value) {
			t.Fatalf("%s: %d keys; the first %q, the last %q", what, last+1, response.Kvs[0].Value, response.Kvs[last].Value)
		}
		for _, kv := range response.Kvs[1:last] {
			if !bytes.Equal(kv.Value, value) || kv.ModRevision > response.Header.Revision {
				t.Fatalf("%s: %s is %q at %d, read at %d", what, kv.Key, kv.Value, kv.ModRevision, response.Header.Revision)
			}
		}
	}
	for len(must(client.Get(ctx, "ranges/~"))(t).Kvs) == 0 {
	}
	for round := 0; round < 5; round++ {
		response, err := client.Get(ctx, "ranges/", clientv3.WithPrefix())
		check("Get", response, err)
		stream := must(client.GetStream(ctx, "ranges/", clientv3.WithPrefix()))(t)
		response, err = clientv3.GetStreamToGetResponse(stream)
		check("GetStream", response, err)
	}
	stop()
	if rounds := <-written; rounds < 2 {
		t.Errorf("only %d writes were done meanwhile", rounds)
	}
	must(client.Delete(ctx, "ranges/", clientv3.WithPrefix()))(t)
}
