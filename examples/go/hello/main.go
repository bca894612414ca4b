// Connects with TLS and a user, puts, gets, watches, and takes a lock.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	// Connect.
	files := transport.TLSInfo{
		TrustedCAFile: os.Getenv("CORACLE_CACERT"),
		CertFile:      os.Getenv("CORACLE_CERT"),
		KeyFile:       os.Getenv("CORACLE_KEY"),
	}
	tls, err := files.ClientConfig()
	check(err)
	client, err := etcd.New(etcd.Config{
		Endpoints:   strings.Split(os.Getenv("CORACLE_ENDPOINTS"), ","),
		TLS:         tls,
		Username:    os.Getenv("CORACLE_USER"),
		Password:    os.Getenv("CORACLE_PASSWORD"),
		DialTimeout: 10 * time.Second,

		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 3 * time.Second,
	})
	check(err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	// Put and get.
	_, err = client.Put(ctx, "app/color", "blue")
	check(err)
	found, err := client.Get(ctx, "app/color")
	check(err)
	fmt.Printf("got %s\n", found.Kvs[0].Value)

	// Watch for the changes after that read.
	changes := client.Watch(ctx, "app/color", etcd.WithRev(found.Header.Revision+1))
	_, err = client.Put(ctx, "app/color", "green")
	check(err)
	change := <-changes
	check(change.Err())
	check(ctx.Err())
	fmt.Printf("changed to %s\n", change.Events[0].Kv.Value)

	// Wait for a lock. The session renews its lease.
	session, err := concurrency.NewSession(client, concurrency.WithTTL(25))
	check(err)
	defer session.Close()
	lock := concurrency.NewMutex(session, "app/lock")
	check(lock.Lock(ctx))
	fmt.Println("holding the lock")
	check(lock.Unlock(ctx))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
