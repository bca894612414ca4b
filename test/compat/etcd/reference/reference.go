// Package reference runs a real etcd inside the calling process.
//
// The etcd keeps its data in memory if possible, and never syncs it, because only the responses to clients are compared.
package reference

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
)

// Members is a cluster of etcd members.
type Members struct {
	directory string
	configs   []*embed.Config
	servers   []*embed.Etcd
}

// Setting changes the configuration of a member before it starts.
type Setting func(config *embed.Config)

// Start opens a cluster that ends with the test.
func Start(t testing.TB, size int, settings ...Setting) *Members {
	t.Helper()
	members, err := Open(size, settings...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(members.Close)
	return members
}

// Open starts size members and waits until each serves.
func Open(size int, settings ...Setting) (*Members, error) {
	directory, err := newDirectory()
	if err != nil {
		return nil, err
	}
	members := &Members{directory: directory, servers: make([]*embed.Etcd, size)}
	if err := members.start(size, settings); err != nil {
		members.Close()
		return nil, err
	}
	return members, nil
}

func (members *Members) start(size int, settings []Setting) error {
	ports, err := freePorts(2 * size)
	if err != nil {
		return err
	}
	initial := ""
	tokens := ""
	if size > 1 {
		if tokens, err = webTokens(members.directory); err != nil {
			return err
		}
	}
	for i := range size {
		config := embed.NewConfig()
		config.Name = fmt.Sprintf("reference-%d", i+1)
		config.Dir = filepath.Join(members.directory, config.Name)
		config.LogLevel = "fatal"
		config.UnsafeNoFsync = true
		config.BcryptCost = 4 // the minimum: hashing passwords would take most of the time otherwise
		config.ListenClientUrls = []url.URL{localURL(ports[2*i])}
		config.AdvertiseClientUrls = config.ListenClientUrls
		config.ListenPeerUrls = []url.URL{localURL(ports[2*i+1])}
		config.AdvertisePeerUrls = config.ListenPeerUrls
		if tokens != "" {
			config.AuthToken = tokens
		}
		for _, set := range settings {
			set(config)
		}
		if initial != "" {
			initial += ","
		}
		initial += config.Name + "=" + config.ListenPeerUrls[0].String()
		members.configs = append(members.configs, config)
	}
	for i, config := range members.configs {
		config.InitialCluster = initial
		if members.servers[i], err = embed.StartEtcd(config); err != nil {
			return fmt.Errorf("%s did not start: %w", config.Name, err)
		}
	}
	for i, server := range members.servers {
		select {
		case <-server.Server.ReadyNotify():
		case <-time.After(time.Minute):
			return fmt.Errorf("%s is not ready", members.configs[i].Name)
		}
	}
	return nil
}

// Endpoints returns each member's client address as host:port.
func (members *Members) Endpoints() []string {
	var endpoints []string
	for _, config := range members.configs {
		endpoints = append(endpoints, config.ListenClientUrls[0].Host)
	}
	return endpoints
}

// Leader returns the number of the leader, or -1 if there is none.
func (members *Members) Leader() int {
	return slices.IndexFunc(members.servers, func(server *embed.Etcd) bool {
		return server != nil && server.Server.Leader() == server.Server.MemberID()
	})
}

// KillLeader stops the leader and returns its number.
func (members *Members) KillLeader() (int, error) {
	leader := members.Leader()
	if leader < 0 {
		return leader, errors.New("there is no leader to kill")
	}
	members.servers[leader].Server.HardStop()
	members.servers[leader].Close()
	members.servers[leader] = nil
	return leader, nil
}

// Restart starts a stopped member again with its old data.
func (members *Members) Restart(i int) error {
	config := *members.configs[i]
	config.ClusterState = embed.ClusterStateFlagExisting
	server, err := embed.StartEtcd(&config)
	if err != nil {
		return fmt.Errorf("%s did not start again: %w", config.Name, err)
	}
	members.servers[i] = server
	return nil
}

// Close ends all members and removes their data.
func (members *Members) Close() {
	for _, server := range members.servers {
		if server != nil {
			server.Server.HardStop()
			server.Close()
		}
	}
	os.RemoveAll(members.directory)
}

func localURL(port int) url.URL {
	return url.URL{Scheme: "http", Host: fmt.Sprintf("127.0.0.1:%d", port)}
}

// webTokens creates a key and returns the setting for tokens that are signed with it. A cluster needs this: with simple
// tokens, a real etcd member rejects a token that it hasn't applied yet.
func webTokens(directory string) (string, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return "", err
	}
	bytes, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return "", err
	}
	path := filepath.Join(directory, "tokens.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: bytes})
	return "jwt,sign-method=EdDSA,ttl=10m,priv-key=" + path, os.WriteFile(path, text, 0o600)
}

func newDirectory() (string, error) {
	if path, err := os.MkdirTemp("/dev/shm", "coracle-etcd-"); err == nil {
		return path, nil
	}
	return os.MkdirTemp("", "coracle-etcd-")
}

func freePorts(count int) ([]int, error) {
	var ports []int
	for range count {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer listener.Close()
		ports = append(ports, listener.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}
