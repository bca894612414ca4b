package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// The API server requests progress at this interval while a read waits for its watch cache.
const progressRequestInterval = 100 * time.Millisecond

// An objectState is what a writer or a watcher knows about an object. The version of a deleted object is 0.
type objectState struct {
	version, revision int64
}

// A watcher is the watch cache of one API server: it has its own connection, and watches a resource.
type watcher struct {
	verifier
	objects  []objectState // may be read once `revision` has passed the last write
	revision atomic.Int64  // all events up to this revision were verified
}

func startWatcher(r *resource, count int) *watcher {
	w := &watcher{verifier: verifier{resource: r, count: count}, objects: make([]objectState, count)}
	stream := must(pb.NewWatchClient(connect()).Watch(context.Background()))
	create := &pb.WatchCreateRequest{Key: []byte(r.prefix), RangeEnd: r.end(), PrevKv: !*noPrevKv, ProgressNotify: true}
	check(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	if response := must(stream.Recv()); !response.Created || response.Canceled {
		log.Fatalf("the watch wasn't created: %v", response)
	}

	go func() {
		request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
		for range time.Tick(progressRequestInterval) {
			check(stream.Send(request))
		}
	}()
	go func() {
		for {
			response := must(stream.Recv())
			if response.Canceled {
				log.Fatalf("the watch was canceled: %v", response)
			}
			for _, event := range response.Events {
				check(w.accept(event))
			}
			if len(response.Events) == 0 {
				w.revision.Store(max(w.revision.Load(), response.Header.Revision))
			}
		}
	}()
	return w
}

// accept verifies that the event directly follows the object's previous event. Each revision has at most one event.
func (w *watcher) accept(event *mvccpb.Event) error {
	id, err := w.id(event.Kv.Key)
	if err != nil {
		return err
	}
	before, after := w.objects[id], objectState{revision: event.Kv.ModRevision}
	if after.revision <= w.revision.Load() {
		return fmt.Errorf("an event of revision %d arrived after revision %d", after.revision, w.revision.Load())
	}

	expected := before.revision
	if *noPrevKv {
		expected = 0
	}
	if event.PrevKv.GetModRevision() != expected {
		return fmt.Errorf("prev_kv of %s has revision %d instead of %d", event.Kv.Key, event.PrevKv.GetModRevision(), expected)
	}
	if event.PrevKv != nil {
		if !bytes.Equal(event.PrevKv.Key, event.Kv.Key) {
			return fmt.Errorf("prev_kv of %s has the key %s", event.Kv.Key, event.PrevKv.Key)
		}
		if err := w.verify(event.PrevKv, id, before.version); err != nil {
			return fmt.Errorf("prev_kv: %w", err)
		}
	}
	if event.Type == mvccpb.Event_PUT {
		after.version = before.version + 1
		if err := w.verify(event.Kv, id, after.version); err != nil {
			return fmt.Errorf("event: %w", err)
		}
	}

	w.objects[id] = after
	w.revision.Store(after.revision)
	return nil
}

// finish waits until the watcher has reached the revision. It must then know what the writers know.
func (w *watcher) finish(revision int64, written []objectState) {
	for deadline := time.Now().Add(requestTimeout); w.revision.Load() < revision; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			log.Fatalf("a watcher is still at revision %d of %d", w.revision.Load(), revision)
		}
	}
	for id, object := range written {
		if w.objects[id] != object {
			log.Fatalf("a watcher has %+v for %s instead of %+v", w.objects[id], w.key(id), object)
		}
	}
}
