// The helpers of all recipes; docs/clients/index.md explains them. Copy this file together with a recipe.

package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The lease TTL in seconds: how long others wait for a process that has died.
var ttl = must(strconv.Atoi(cmp.Or(os.Getenv("TTL"), "10")))

var db = must(etcd.New(etcd.Config{
	Endpoints:            strings.Split(cmp.Or(os.Getenv("CORACLE_ENDPOINTS"), "127.0.0.1:7777"), ","),
	DialTimeout:          time.Duration(ttl) * time.Second, // also limits the first renewal of a lease
	DialKeepAliveTime:    10 * time.Second,
	DialKeepAliveTimeout: 3 * time.Second,
}))

// With this context, a node without a leader fails a call instead of blocking it forever.
var withLeader = etcd.WithRequireLeader(context.Background())

var stdin = bufio.NewScanner(os.Stdin)

// work stands for your own work: it prints what, and returns the next line that you type.
func work(what string) string {
	fmt.Println(what)
	stdin.Scan()
	return stdin.Text()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func mayPass(err error) bool {
	code := status.Code(err)
	if known, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = known.Code()
	}
	return code == codes.Unavailable || code == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded)
}

// retry repeats a request until it gets a response. A request without a response may have been applied, so it must be idempotent.
func retry[T any](request func(context.Context) (T, error)) (T, error) {
	for ; ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(withLeader, 2*time.Second)
		response, err := request(ctx)
		cancel()
		if !mayPass(err) {
			return response, err
		}
	}
}

// txn applies the operations if all conditions hold. False can also mean that an earlier attempt already applied them.
func txn(conditions []etcd.Cmp, operations ...etcd.Op) bool {
	return must(retry(func(ctx context.Context) (*etcd.TxnResponse, error) {
		return db.Txn(ctx).If(conditions...).Then(operations...).Commit()
	})).Succeeded
}

func missing(key string) etcd.Cmp { return etcd.Compare(etcd.CreateRevision(key), "=", 0) }

func read(key string, options ...etcd.OpOption) *etcd.GetResponse {
	return must(retry(func(ctx context.Context) (*etcd.GetResponse, error) { return db.Get(ctx, key, options...) }))
}

// get returns a key, or nil. The methods of nil, such as GetValue, return empty values.
func get(key string) *mvccpb.KeyValue {
	if found := read(key).Kvs; len(found) > 0 {
		return found[0]
	}
	return nil
}

func number(kv *mvccpb.KeyValue) int { return must(strconv.Atoi(cmp.Or(string(kv.GetValue()), "0"))) }

// follow yields all keys with the prefix, oldest first: once now, and again whenever they may have changed.
func follow(prefix string) iter.Seq[[]*mvccpb.KeyValue] {
	return func(yield func([]*mvccpb.KeyValue) bool) {
		for {
			found := read(prefix, etcd.WithPrefix(), etcd.WithSort(etcd.SortByCreateRevision, etcd.SortAscend))
			if !yield(found.Kvs) {
				return
			}
			// However the watch ends, the keys are read again.
			ctx, cancel := context.WithCancel(withLeader)
			<-db.Watch(ctx, prefix, etcd.WithPrefix(), etcd.WithRev(found.Header.Revision+1))
			cancel()
		}
	}
}

func grant() etcd.LeaseID {
	return must(retry(func(ctx context.Context) (*etcd.LeaseGrantResponse, error) { return db.Grant(ctx, int64(ttl)) })).ID
}

// keptLease renews a lease until release is called. It exits the process if the lease expires; let your supervisor restart it.
func keptLease() (session *concurrency.Session, release func()) {
	session = must(concurrency.NewSession(db, concurrency.WithLease(grant()), concurrency.WithTTL(ttl)))
	released, cancel := context.WithCancel(context.Background())
	go func() {
		if <-session.Done(); released.Err() == nil {
			log.Fatal("the lease has expired")
		}
	}()
	return session, func() {
		cancel()
		session.Close() // if this fails, the lease expires
	}
}

// await repeats Lock or Campaign, which fail if a response is lost or their watch is compacted.
func await(wait func(context.Context) error) {
	for err := wait(withLeader); err != nil; err = wait(withLeader) {
		if !mayPass(err) && !errors.Is(err, rpctypes.ErrCompacted) {
			log.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// lock waits for a lock, in the same queue as `coracle lock`. It returns the key that represents ownership.
func lock(name string) (held *mvccpb.KeyValue, release func()) {
	session, release := keptLease()
	mutex := concurrency.NewMutex(session, name)
	await(mutex.Lock)
	if held = get(mutex.Key()); held == nil {
		log.Fatal("the lock is lost")
	}
	return held, release
}

// putIfHeld writes a key, or exits the process if the lock is lost.
func putIfHeld(held *mvccpb.KeyValue, key, value string) {
	if !txn([]etcd.Cmp{etcd.Compare(etcd.CreateRevision(string(held.Key)), "=", held.CreateRevision)}, etcd.OpPut(key, value)) {
		log.Fatal("the lock is lost")
	}
}

// lineUp joins the queue with this name. Like follow, it yields repeatedly: the number of keys ahead of ours, and the queue's
// length.
func lineUp(name string, lease etcd.LeaseID) iter.Seq2[int, int] {
	key := fmt.Sprintf("%s/%x", name, lease)
	txn([]etcd.Cmp{missing(key)}, etcd.OpPut(key, "", etcd.WithLease(lease)))
	return func(yield func(int, int) bool) {
		for line := range follow(name + "/") {
			ahead := slices.IndexFunc(line, func(kv *mvccpb.KeyValue) bool { return string(kv.Key) == key })
			if ahead < 0 {
				log.Fatal("the position in the queue is lost")
			}
			if !yield(ahead, len(line)) {
				return
			}
		}
	}
}

var shown string

// show prints the words, unless they are the same as the last time.
func show(title string, words []string) {
	if line := strings.Join(append([]string{title}, words...), " "); line != shown {
		shown = line
		fmt.Println(line)
	}
}
