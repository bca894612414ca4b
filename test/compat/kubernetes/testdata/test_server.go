// Package testserver replaces the package of this name in k8s.io/apiserver. Each test of Kubernetes' storage gets a new cluster
// of three Coracle nodes instead of an etcd.
//
//	CORACLE_BINARY  the program
package testserver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

const size = 3

// T is the name by which other packages of k8s.io/apiserver refer to the type of a test.
type T = testing.TB

// RunEtcd starts a cluster that ends with the test, and returns a client that uses all of its nodes. Of the settings that
// the options may change, only WatchProgressNotifyInterval has an effect.
func RunEtcd(t testing.TB, options ...func(*embed.Config)) *kubernetes.Client {
	t.Helper()
	config := embed.NewConfig()
	for _, option := range options {
		option(config)
	}
	endpoints := start(t, config)
	for _, endpoint := range endpoints {
		waitFor(t, endpoint)
	}
	client := connect(t, endpoints...)
	t.Cleanup(func() { client.Close() })
	// The tests count requests.
	recorder := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV = storagetesting.NewKVRecorder(client.KV, recorder)
	client.Kubernetes = recorder
	return client
}

func connect(t testing.TB, endpoints ...string) *kubernetes.Client {
	t.Helper()
	client, err := kubernetes.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 10 * time.Second, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// waitFor waits until a node serves a read, which means that it knows the leader.
func waitFor(t testing.TB, endpoint string) {
	t.Helper()
	client := connect(t, endpoint)
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for {
		_, err := client.KV.Get(ctx, "ready")
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("%s isn't ready: %v", endpoint, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func start(t testing.TB, config *embed.Config) (endpoints []string) {
	t.Helper()
	directory, addresses := t.TempDir(), freeAddresses(2*size)
	var members []map[string]string
	for i := range size {
		endpoints = append(endpoints, addresses[2*i])
		members = append(members, map[string]string{"node_id": fmt.Sprint("node-", i), "api_url": addresses[2*i], "rpc_url": addresses[2*i+1]})
	}
	list, err := json.Marshal(members)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(directory, "cluster.json")
	if err := os.WriteFile(file, list, 0o600); err != nil {
		t.Fatal(err)
	}
	for i := range size {
		name := fmt.Sprint("node-", i)
		node := exec.Command(os.Getenv("CORACLE_BINARY"), "serve", "--id="+name, "--cluster-config-path="+file,
			"--data-dir="+filepath.Join(directory, name))
		if size == 1 { // like a node of `coracle cluster`, it needs no --init
			node.Env = append(os.Environ(), "CORACLE_CUT_FILE=")
		}
		if interval := config.WatchProgressNotifyInterval; interval > 0 {
			node.Args = append(node.Args, fmt.Sprintf("--watch-progress-notify-interval=%d", interval.Milliseconds()))
		}
		log := &bytes.Buffer{}
		node.Stderr = log
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			node.Process.Kill()
			node.Wait()
			if t.Failed() {
				t.Logf("output of %s:\n%s", name, log)
			}
		})
	}
	return endpoints
}

// The suite has a network namespace of its own, in which all ports are free. A port that the kernel chose could go to a
// parallel test before the node listens on it, so these ports are below the kernel's range.
const portFirst, portEnd = 10000, 32000

var portsUsed atomic.Int32

func freeAddresses(count int) (addresses []string) {
	for range count {
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", portFirst+portsUsed.Add(1)%(portEnd-portFirst)))
	}
	return addresses
}
