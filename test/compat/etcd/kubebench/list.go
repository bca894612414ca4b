package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A state describes all objects of a resource at one revision. They were written round-robin, starting with id 0.
type state struct {
	Revision int64 `json:"revision"`
	Objects  int   `json:"objects"`
	Puts     int   `json:"puts"`
	Deleted  int   `json:"deleted"` // the objects with the lowest ids
}

// version returns an object's version, or 0 if it doesn't exist.
func (s state) version(id int) int64 {
	switch {
	case id < s.Deleted:
		return 0
	case id < s.Puts%s.Objects:
		return int64(s.Puts/s.Objects) + 1
	}
	return int64(s.Puts / s.Objects)
}

type listResult struct {
	Seconds float64 `json:"seconds"`
	Keys    int64   `json:"keys"`
	Bytes   int64   `json:"bytes"`
}

// list reads a resource at a revision. It must consist of exactly the objects below `count` whose version isn't 0.
func list(kv pb.KVClient, r *resource, revision int64, count int, version func(id int) int64, inPages bool) (result listResult) {
	var expected int64
	for id := range count {
		expected += min(version(id), 1)
	}
	v := verifier{resource: r, count: count}
	var lastKey []byte
	accept := func(kvs []*mvccpb.KeyValue) {
		for _, one := range kvs {
			if bytes.Compare(one.Key, lastKey) <= 0 {
				log.Fatalf("a list has %s after %s", one.Key, lastKey)
			}
			id := must(v.id(one.Key))
			check(v.verify(one, id, version(id)))
			lastKey = one.Key
			result.Keys++
			result.Bytes += int64(len(one.Value))
			transferredBytes.Add(int64(len(one.Value)))
		}
	}

	began := time.Now()
	request := &pb.RangeRequest{Key: []byte(r.prefix), RangeEnd: r.end(), Revision: revision, Serializable: *serializable}
	if inPages {
		request.Limit = *pageKeys
		for more := true; more; {
			page := must(kv.Range(context.Background(), request))
			if page.Count != expected-result.Keys {
				log.Fatalf("a page of %s counts %d remaining keys instead of %d", r.prefix, page.Count, expected-result.Keys)
			}
			accept(page.Kvs)
			request.Key, more = append(bytes.Clone(lastKey), 0), page.More
		}
	} else {
		stream := must(kv.RangeStream(context.Background(), request))
		var counted int64
		for chunk, err := stream.Recv(); err != io.EOF; chunk, err = stream.Recv() {
			check(err)
			accept(chunk.RangeResponse.GetKvs())
			counted = chunk.RangeResponse.GetCount()
		}
		if counted != expected {
			log.Fatalf("a stream of %s counts %d keys instead of %d", r.prefix, counted, expected)
		}
	}
	if result.Keys != expected {
		log.Fatalf("a list of %s has %d keys instead of %d", r.prefix, result.Keys, expected)
	}
	result.Seconds = time.Since(began).Seconds()
	return result
}

func runList() any {
	var s state
	check(json.Unmarshal([]byte(*stateJSON), &s))
	return list(pb.NewKVClient(connect()), pods(), s.Revision, s.Objects, s.version, *paged)
}

// currentRevision returns a revision that includes all acknowledged writes.
func currentRevision(kv pb.KVClient) int64 {
	return must(kv.Range(context.Background(), &pb.RangeRequest{Key: []byte(*root)})).Header.Revision
}
