// Command fleetbench is the clients of bench/fleet.py, which runs the members.
//
// It reads the names of steps from its input, and prints a line of JSON after each. Every watched prefix has one key, so the versions
// show whether a watch has missed or repeated an event.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	password   = "fleet"
	valueBytes = 1000
	writesPerS = 20
)

var (
	protocol     = flag.String("protocol", "grpc", "grpc; go, for etcd's client with a user each; or json, with a lease each")
	clientCount  = flag.Int("clients", 1, "the number of clients")
	watchCount   = flag.Int("watches", 1, "watches of each client; only grpc has more than one")
	prefixCount  = flag.Int("prefixes", 1, "prefixes that the watches are spread over")
	userCount    = flag.Int("users", 0, "users besides root; 0 leaves authentication off")
	hostCount    = flag.Int("hosts", 1, "source addresses")
	certificates = flag.String("certificates", "", "a directory with root.pem and user0.pem, for TLS")
	writeTime    = flag.Duration("write-time", 10*time.Second, "the length of the step `write`")
	patience     = flag.Duration("patience", 2*time.Minute, "the most time for a step")

	admin   *clientv3.Client
	watches []watch

	eventCount, wrongCount, errorCount atomic.Int64
)

type result map[string]any

type watch struct {
	key               string
	revision, version atomic.Int64 // of the last event
	isCreated         atomic.Bool
}

func (w *watch) observe(revision, version int64) {
	eventCount.Add(1)
	w.revision.Store(revision)
	if version != w.version.Swap(version)+1 {
		wrongCount.Add(1)
	}
}

func check[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func countError(err error) {
	if errorCount.Add(1) <= 3 {
		log.Print(err)
	}
}

func await(ctx context.Context, isDone func() bool) bool {
	for !isDone() {
		if ctx.Err() != nil {
			return false
		}
		time.Sleep(20 * time.Millisecond)
	}
	return true
}

// forEach works on 100 indexes at a time.
func forEach(count int, work func(index int)) {
	var workers sync.WaitGroup
	var next atomic.Int64
	for range 100 {
		workers.Go(func() {
			for i := int(next.Add(1)); i <= count; i = int(next.Add(1)) {
				work(i - 1)
			}
		})
	}
	workers.Wait()
}

// tlsAs doesn't verify the server, since the clients share its cores.
func tlsAs(user string) *tls.Config {
	if *certificates == "" {
		return nil
	}
	file := *certificates + "/" + user + ".pem"
	return &tls.Config{Certificates: []tls.Certificate{check(tls.LoadX509KeyPair(file, file))}, InsecureSkipVerify: true}
}

func prefix(index int) string { return fmt.Sprintf("/fleet/%05d/", index%*prefixCount) }

// ---- The steps ----

// open waits until the cluster serves.
func open(ctx context.Context) result {
	config := clientv3.Config{Endpoints: flag.Args(), TLS: tlsAs("root"), Logger: zap.NewNop()}
	if *protocol == "go" {
		config.Username, config.Password = "root", password
	}
	var err error
	await(ctx, func() bool {
		if admin != nil {
			admin.Close()
		}
		if admin, err = clientv3.New(config); err == nil {
			_, err = admin.Get(ctx, "any")
		}
		return err == nil
	})
	return check(result{}, err)
}

func addUsers(ctx context.Context) {
	add := func(user, role string) {
		check(admin.UserAdd(ctx, user, password))
		check(admin.UserGrantRole(ctx, user, role))
	}
	check(admin.RoleAdd(ctx, "fleet"))
	check(admin.RoleGrantPermission(ctx, "fleet", "/fleet/", "/fleet0", clientv3.PermissionType(clientv3.PermRead)))
	add("root", "root")
	forEach(*userCount, func(i int) { add(fmt.Sprint("user", i), "fleet") })
	check(admin.AuthEnable(ctx))
}

// connect starts the clients, and waits for their watches.
func connect(ctx context.Context) result {
	if *userCount > 0 {
		addUsers(ctx)
	}
	revision := check(admin.Get(ctx, "any")).Header.Revision
	watches = make([]watch, *clientCount**watchCount)
	for i := range watches {
		watches[i].key = prefix(i)
		watches[i].revision.Store(revision)
	}
	security := tlsAs("user0")
	forEach(*clientCount, func(i int) {
		c := client{index: i, tls: security, watches: watches[i**watchCount : (i+1)**watchCount]}
		go map[string]func(){"grpc": c.runGRPC, "go": c.runGo, "json": c.runJSON}[*protocol]()
		await(ctx, c.watches[*watchCount-1].isCreated.Load)
	})
	return result{}
}

// hold keeps the clients from dialing until the next step `sync`.
func hold(context.Context) result {
	opened := make(chan struct{})
	gate.Store(&opened)
	return result{}
}

// syncWatches writes to each prefix, and waits until all watches have seen that.
func syncWatches(ctx context.Context) result {
	revisions := make([]int64, *prefixCount)
	forEach(*prefixCount, func(i int) {
		var err error
		await(ctx, func() bool {
			var response *clientv3.PutResponse
			if response, err = admin.Put(ctx, prefix(i), ""); err == nil {
				revisions[i] = response.Header.Revision
			}
			return err == nil
		})
		check(0, err)
	})

	began, behindCount := time.Now(), 0
	if opened := gate.Swap(nil); opened != nil {
		close(*opened)
	}
	for i := range watches {
		if !await(ctx, func() bool { return watches[i].revision.Load() >= revisions[i%*prefixCount] }) {
			behindCount++
		}
	}
	return result{"current_s": time.Since(began).Seconds(), "lost": int64(behindCount) + wrongCount.Load(), "events": eventCount.Load(), "errors": errorCount.Load()}
}

// write puts to the prefixes at a fixed rate, and times as many puts and gets of a key that nobody watches.
func write(ctx context.Context) result {
	var requests sync.WaitGroup
	count := int(writeTime.Seconds() * writesPerS)
	latencies := make([]time.Duration, 2*count)
	timed := func(op clientv3.Op) time.Duration {
		began := time.Now()
		if _, err := admin.Do(ctx, op); err != nil {
			countError(err)
		}
		return time.Since(began)
	}
	ticks := time.Tick(time.Second / writesPerS)
	for i := range count {
		value := make([]byte, valueBytes)
		rand.Read(value)
		<-ticks
		requests.Go(func() { timed(clientv3.OpPut(prefix(i), string(value))) })
		requests.Go(func() { latencies[2*i] = timed(clientv3.OpPut("/other", "")) })
		requests.Go(func() { latencies[2*i+1] = timed(clientv3.OpGet("/other")) })
	}
	requests.Wait()
	slices.Sort(latencies)
	return result{"p99_ms": latencies[len(latencies)*99/100].Seconds() * 1000, "errors": errorCount.Load()}
}

func findLeader(ctx context.Context) result {
	index := -1
	await(ctx, func() bool {
		index = slices.IndexFunc(flag.Args(), func(endpoint string) bool {
			status, err := admin.Status(ctx, endpoint)
			return err == nil && status.Leader == status.Header.MemberId
		})
		return index >= 0
	})
	return check(result{"index": index}, ctx.Err())
}

// renew waits until each client has renewed its lease once more, or has learned that it has expired.
func renew(ctx context.Context) result {
	isCountingLeases.Store(true)
	await(ctx, func() bool { return keptLeaseCount.Load()+expiredLeaseCount.Load() == int64(*clientCount) })
	return result{"leases_lost": int64(*clientCount) - keptLeaseCount.Load()}
}

func main() {
	flag.Parse()
	steps := map[string]func(context.Context) result{
		"open": open, "connect": connect, "hold": hold, "sync": syncWatches, "write": write, "leader": findLeader, "renew": renew,
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		ctx, cancel := context.WithTimeout(context.Background(), *patience)
		json.NewEncoder(os.Stdout).Encode(steps[strings.TrimSpace(lines.Text())](ctx))
		cancel()
	}
}
