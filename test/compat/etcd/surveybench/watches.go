// Watches.

package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math"
	"net/url"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

func openWatchStream() etcdserverpb.Watch_WatchClient {
	return must(etcdserverpb.NewWatchClient(client.ActiveConnection()).Watch(ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32)))
}

func createRequest(request *etcdserverpb.WatchCreateRequest) *etcdserverpb.WatchRequest {
	return &etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: request}}
}

func cancelRequest(id int64) *etcdserverpb.WatchRequest {
	request := &etcdserverpb.WatchCancelRequest{WatchId: id}
	return &etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CancelRequest{CancelRequest: request}}
}

// readUntil reads a stream until the token has come n times.
func readUntil(stream io.Reader, token string, n int) {
	buffer, kept := make([]byte, 32<<10), 0
	for n > 0 {
		size, err := stream.Read(buffer[kept:])
		check(size > 0 || err == nil, "the stream has ended:", err)
		size += kept
		n -= bytes.Count(buffer[:size], []byte(token))
		kept = copy(buffer, buffer[max(0, size-len(token)+1):size])
	}
}

// watchPrefix opens a watch, with previous values if prev=1. It returns a function that waits for n events.
func watchPrefix(fromRevision int) (await func(n int)) {
	switch via {
	case "gateway":
		request := gatewayPrefix()
		request["start_revision"], request["prev_kv"] = fromRevision, isSet("prev")
		body := bufio.NewReader(open("POST", "/v3/watch", toJSON(object{"create_request": request})))
		must(body.ReadString('\n'))
		return func(n int) { readUntil(body, `"kv":`, n) }
	case "sse":
		path := "/v1/watch?prefix=" + url.QueryEscape(prefix)
		if fromRevision > 0 {
			path += fmt.Sprint("&from_revision=", fromRevision)
		}
		body := open("GET", path, nil)
		return func(n int) { readUntil(body, `{"k":`, n) }
	}

	stream := openWatchStream()
	succeed(stream.Send(createRequest(&etcdserverpb.WatchCreateRequest{
		Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), StartRevision: int64(fromRevision), PrevKv: isSet("prev"),
	})))
	must(stream.Recv())
	return func(n int) {
		for n > 0 {
			response := must(stream.Recv())
			check(!response.Canceled, "a watch was canceled:", response.CancelReason)
			n -= len(response.Events)
		}
	}
}

// catchUp reads n events, from the revision `rev` on.
func catchUp(n int) { timedOnce("", func() { watchPrefix(number("rev", 0))(n) }) }

// watches creates n watches on one stream, puts keys that none of them sees, and cancels them.
func watches(n int) {
	stream, ids := openWatchStream(), make([]int64, n)
	exchange := func(part string, request func(i int) *etcdserverpb.WatchRequest) {
		begin(part)
		go each(n, 1, 0, func(i int) { succeed(stream.Send(request(i))) })
		for i := range n {
			ids[i] = must(stream.Recv()).WatchId
		}
		end(n, nil)
	}

	exchange("create", func(i int) *etcdserverpb.WatchRequest {
		return createRequest(&etcdserverpb.WatchCreateRequest{Key: []byte(key(i) + "/"), RangeEnd: []byte(key(i) + "0")})
	})
	timed("put-beside", 2000, 8, 100, func(i int) { must(client.Put(ctx, key(i), "x")) })
	created := slices.Clone(ids)
	exchange("cancel", func(i int) *etcdserverpb.WatchRequest { return cancelRequest(created[i]) })
}

// resume opens n watches, 2 ms apart. Each is for one key that has changed once since the revision `rev`.
func resume(n int) {
	var group sync.WaitGroup
	begin("")
	for i := range n {
		events := client.Watch(ctx, key(i), clientv3.WithRev(int64(number("rev", 0))))
		group.Go(func() { check(len((<-events).Events) > 0, "a watch got no event") })
		time.Sleep(2 * time.Millisecond)
	}
	group.Wait()
	end(n, nil)
}

// fanout opens n watches of the prefix, and makes `puts` puts that all of them see.
func fanout(n int) {
	awaits, puts := make([]func(int), n), number("puts", min(300, max(20, 20000/n)))
	timed("open", n, 8, 0, func(i int) { awaits[i] = watchPrefix(0) })
	begin("event")
	go each(puts, 1, 0, func(i int) { must(client.Put(ctx, key(i), value(i))) })
	each(n, n, 0, func(i int) { awaits[i](puts) })
	end(n*puts, nil)
}
