// Command moveclients runs writers, a watcher and a lease holder with etcd's Go client, while their cluster is replaced.
// It connects as etcdctl would, with the ETCDCTL_ variables. It first stores as many megabytes as its argument says, and
// then obeys the lines on its standard input:
//
//	write   waits until every writer has had more writes acknowledged
//	check   also verifies everything that the clients have seen, and prints the longest pause since the last check
//
// It responds to each with one line, and exits if a check fails.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	writerCount = 3
	patience    = 2 * time.Minute
	leaseTTL    = 120
)

type clients struct {
	etcd  *clientv3.Client
	lease clientv3.LeaseID

	sync.Mutex
	acknowledged map[string]int64 // the revision in the response to each put
	writeCounts  [writerCount]int
	lastWrite    time.Time
	longestPause time.Duration
	watched      map[string]int64
	watchedUpTo  int64
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

// retry repeats a request whose repetition is harmless.
func retry[T any](request func(context.Context) (T, error)) T {
	for begun := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		response, err := request(ctx)
		cancel()
		if err == nil || time.Since(begun) > patience {
			return must(response, err)
		}
	}
}

func (c *clients) waitUntil(what string, holds func() bool) {
	for begun := time.Now(); time.Since(begun) < patience; time.Sleep(10 * time.Millisecond) {
		c.Lock()
		done := holds()
		c.Unlock()
		if done {
			return
		}
	}
	log.Fatal("timed out waiting until ", what)
}

// Each key is written once, so its revision must stay the one in the response.
func (c *clients) write(writer int) {
	for i := 0; ; i++ {
		key := fmt.Sprintf("/app/written/%d/%d", writer, i)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		response, err := c.etcd.Put(ctx, key, key)
		cancel()
		if err == nil {
			c.Lock()
			c.acknowledged[key] = response.Header.Revision
			c.writeCounts[writer]++
			c.longestPause = max(c.longestPause, time.Since(c.lastWrite))
			c.lastWrite = time.Now()
			c.Unlock()
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Every change is a put below /app/, so the revisions must be consecutive.
func (c *clients) watch(from int64) {
	for response := range c.etcd.Watch(context.Background(), "/app/", clientv3.WithPrefix(), clientv3.WithRev(from)) {
		// Also without a move, an etcd rejects a new token if the member hasn't applied the login yet.
		// And the watch's login fails if etcd elects another leader meanwhile.
		if err := response.Err(); err != nil && (strings.Contains(err.Error(), "invalid auth token") || strings.Contains(err.Error(), "leader changed")) {
			time.Sleep(100 * time.Millisecond)
			c.watch(c.watchedUpTo + 1)
		}
		must(0, response.Err())
		c.Lock()
		for _, event := range response.Events {
			if event.Kv.ModRevision != c.watchedUpTo+1 {
				log.Fatalf("the watcher got revision %d after %d", event.Kv.ModRevision, c.watchedUpTo)
			}
			c.watchedUpTo++
			c.watched[string(event.Kv.Key)] = event.Kv.ModRevision
		}
		c.Unlock()
	}
	log.Fatal("the watch was closed")
}

func (c *clients) keepAlive() {
	for range must(c.etcd.KeepAlive(context.Background(), c.lease)) {
	}
	log.Fatal("the client has given up its lease")
}

// The values have 1 KB, and compress to about half.
func (c *clients) fill(megabytes int) {
	const perTxn = 100
	for txn := 0; txn < megabytes*1000/perTxn; txn++ {
		var puts []clientv3.Op
		for i := 0; i < perTxn; i++ {
			random := make([]byte, 500)
			must(rand.Read(random))
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("/app/filled/%d/%d", txn, i), hex.EncodeToString(random)))
		}
		retry(func(ctx context.Context) (*clientv3.TxnResponse, error) {
			return c.etcd.Txn(ctx).Then(puts...).Commit()
		})
	}
}

func (c *clients) start() {
	c.lease = retry(func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) { return c.etcd.Grant(ctx, leaseTTL) }).ID
	c.watchedUpTo = retry(func(ctx context.Context) (*clientv3.PutResponse, error) {
		return c.etcd.Put(ctx, "/app/lock", "held", clientv3.WithLease(c.lease))
	}).Header.Revision
	c.lastWrite = time.Now()

	go c.watch(c.watchedUpTo + 1)
	go c.keepAlive()
	for writer := range writerCount {
		go c.write(writer)
	}
}

func (c *clients) waitForWrites() {
	c.Lock()
	before := c.writeCounts
	c.Unlock()
	for writer := range writerCount {
		c.waitUntil("each writer makes progress", func() bool { return c.writeCounts[writer] >= before[writer]+5 })
	}
}

func (c *clients) check() string {
	c.waitForWrites()
	c.Lock()
	newest := int64(0)
	for _, revision := range c.acknowledged {
		newest = max(newest, revision)
	}
	c.Unlock()

	all := retry(func(ctx context.Context) (*clientv3.GetResponse, error) {
		return c.etcd.Get(ctx, "/app/written/", clientv3.WithPrefix())
	})
	lease := retry(func(ctx context.Context) (*clientv3.LeaseTimeToLiveResponse, error) {
		return c.etcd.TimeToLive(ctx, c.lease, clientv3.WithAttachedKeys())
	})
	retry(func(ctx context.Context) (*clientv3.LeaseKeepAliveResponse, error) {
		return c.etcd.KeepAliveOnce(ctx, c.lease)
	})
	if lease.GrantedTTL != leaseTTL || len(lease.Keys) != 1 {
		log.Fatalf("the lease has changed: %+v", lease)
	}
	c.waitUntil("the watcher has caught up", func() bool { return c.watchedUpTo >= all.Header.Revision })

	c.Lock()
	defer c.Unlock()
	stored := map[string]int64{}
	for _, kv := range all.Kvs {
		stored[string(kv.Key)] = kv.ModRevision
		if c.watched[string(kv.Key)] != kv.ModRevision || string(kv.Value) != string(kv.Key) {
			log.Fatalf("the watcher saw revision %d for %v", c.watched[string(kv.Key)], kv)
		}
	}
	for key, revision := range c.acknowledged {
		if revision <= newest && stored[key] != revision {
			log.Fatalf("%s was acknowledged at revision %d, but is stored at %d", key, revision, stored[key])
		}
	}
	pause := c.longestPause
	c.longestPause = 0
	return fmt.Sprintf("%d writes, longest pause %.1f s", len(c.acknowledged), pause.Seconds())
}

func main() {
	files := transport.TLSInfo{TrustedCAFile: os.Getenv("ETCDCTL_CACERT"), CertFile: os.Getenv("ETCDCTL_CERT"), KeyFile: os.Getenv("ETCDCTL_KEY")}
	user, password, _ := strings.Cut(os.Getenv("ETCDCTL_USER"), ":")
	c := &clients{acknowledged: map[string]int64{}, watched: map[string]int64{}}
	c.etcd = must(clientv3.New(clientv3.Config{
		Endpoints: strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","),
		TLS:       must(files.ClientConfig()),
		Username:  user,
		Password:  password,
		Logger:    zap.NewNop(),
	}))

	c.fill(must(strconv.Atoi(os.Args[1])))
	c.start()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() == "check" {
			fmt.Println(c.check())
		} else {
			c.waitForWrites()
			fmt.Println("written")
		}
	}
}
