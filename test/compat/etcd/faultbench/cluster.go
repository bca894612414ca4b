package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	clientPort, peerPort = 2379, 2380
	noLeader             = -1
	statusTimeout        = time.Second
	startTimeout         = 90 * time.Second
)

type member struct {
	index   int
	id      uint64
	disk    disk
	calls   chan func() // run by a thread in the member's network namespace
	process *exec.Cmd
}

type cluster struct {
	members  []*member
	links    [][]*link
	observer *clientv3.Client // has an address of its own, so that members don't mistake it for one of the clients
}

func (m *member) name() string {
	return fmt.Sprint("node-", m.index+1)
}

func (m *member) url(port uint16) string {
	return "http://" + netip.AddrPortFrom(address(m.index+1), port).String()
}

func (m *member) onOwnThread(call func() error) error {
	done := make(chan error)
	m.calls <- func() { done <- call() }
	return <-done
}

// setUp gives the member a network namespace and a disk, and returns its network device.
func (m *member) setUp() (device *os.File, err error) {
	m.calls = make(chan func())
	go func() {
		runtime.LockOSThread()
		for call := range m.calls {
			call()
		}
	}()
	err = m.onOwnThread(func() (err error) {
		if err = syscall.Unshare(syscall.CLONE_NEWNET); err == nil {
			device, err = openInterface(m.index + 1)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return device, m.disk.mount("/run/" + m.name())
}

func (m *member) start(store []string, initialCluster string) error {
	m.process = exec.Command(store[0], slices.Concat(store[1:], []string{
		"--name=" + m.name(), "--data-dir=" + m.disk.mountPoint() + "/data", "--initial-cluster=" + initialCluster,
		"--listen-client-urls=" + m.url(clientPort), "--advertise-client-urls=" + m.url(clientPort),
		"--listen-peer-urls=" + m.url(peerPort), "--initial-advertise-peer-urls=" + m.url(peerPort)})...)

	// If our process group is killed, the members must outlive us. The last process of the mount namespace unmounts the
	// disks, and we can't both do that and serve their I/O.
	m.process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	if *logDirectory != "" {
		log, err := os.Create(filepath.Join(*logDirectory, m.name()+".log"))
		if err != nil {
			return err
		}
		defer log.Close()
		m.process.Stdout, m.process.Stderr = log, log
	}
	return m.onOwnThread(m.process.Start)
}

func (m *member) signal(signal syscall.Signal) {
	m.process.Process.Signal(signal)
}

func (c *cluster) setUp() error {
	if err := syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("can't mount a tmpfs: %w", err)
	}
	var devices []*os.File
	for index := range *memberCount {
		c.members = append(c.members, &member{index: index})
		device, err := c.members[index].setUp()
		if err != nil {
			return err
		}
		devices = append(devices, device)
	}

	var lastBytes []int
	for index := range clientCount {
		lastBytes = append(lastBytes, firstClientByte+index)
	}
	device, err := openInterface(append(lastBytes, observerByte)...)
	if err == nil {
		c.links = connectHosts(append(devices, device))
	}
	return err
}

func (c *cluster) start(store []string) (err error) {
	var peers []string
	for _, m := range c.members {
		peers = append(peers, m.name()+"="+m.url(peerPort))
	}
	for _, m := range c.members {
		if err := m.start(store, strings.Join(peers, ",")); err != nil {
			return err
		}
	}
	c.observer, err = newClient(observerByte, c.members)
	return err
}

func (c *cluster) close() {
	for _, m := range c.members {
		m.disk.heal()
		if m.process != nil && m.process.Process != nil {
			m.signal(syscall.SIGKILL)
			m.process.Wait()
		}
		m.disk.unmount()
	}
}

// newClient returns etcd's client with the keep-alive settings of kube-apiserver.
func newClient(sourceByte int, members []*member) (*clientv3.Client, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: address(sourceByte).AsSlice()}}
	dial := func(ctx context.Context, target string) (net.Conn, error) {
		return dialer.DialContext(ctx, "tcp", target)
	}
	config := clientv3.Config{
		DialKeepAliveTime:    *pingInterval,
		DialKeepAliveTimeout: *pingTimeout,
		DialOptions:          []grpc.DialOption{grpc.WithContextDialer(dial)},
		Logger:               zap.NewNop(),
	}
	for _, m := range members {
		config.Endpoints = append(config.Endpoints, m.url(clientPort))
	}
	return clientv3.New(config)
}

// statuses returns nil for a member that doesn't respond.
func (c *cluster) statuses(ctx context.Context) []*clientv3.StatusResponse {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	statuses := make([]*clientv3.StatusResponse, len(c.members))
	var requests sync.WaitGroup
	for index, m := range c.members {
		requests.Go(func() { statuses[index], _ = c.observer.Status(ctx, m.url(clientPort)) })
	}
	requests.Wait()
	return statuses
}

// leader returns the highest term of all members, and the index of its leader, or noLeader.
func (c *cluster) leader(ctx context.Context) (index int, term uint64) {
	index = noLeader
	for _, status := range c.statuses(ctx) {
		if status != nil && (status.RaftTerm > term || status.RaftTerm == term && index == noLeader) {
			index, term = slices.IndexFunc(c.members, func(m *member) bool { return m.id == status.Leader }), status.RaftTerm
		}
	}
	return index, term
}

// waitUntilReady waits until all members know a leader, and records their ids.
func (c *cluster) waitUntilReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for pause(ctx, 100*time.Millisecond) {
		statuses := c.statuses(ctx)
		if slices.ContainsFunc(statuses, func(s *clientv3.StatusResponse) bool { return s == nil || s.Leader == 0 }) {
			continue
		}
		for index, status := range statuses {
			c.members[index].id = status.Header.MemberId
		}
		pause(ctx, time.Second) // for the work that follows the first election
		return nil
	}
	return errors.New("the cluster didn't start; --logs keeps the members' logs")
}
