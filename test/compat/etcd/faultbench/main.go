// Command faultbench starts a cluster, injects faults into it, and measures what etcd's Go client notices.
// bench/faults.py runs it, and explains its flags.
//
//	faultbench [flags] load STORE...    sends a load before, during and after the faults, and prints the result
//	faultbench [flags] serve STORE...   leaves the load to other programs; see serve
//	faultbench disks                    only provides disks, for members that others start; see serveDisks
//	faultbench check                    only sets up a network and a disk
//
// STORE is a command that takes etcd's flags. Results go to stdout as JSON. Exit code 77 means that this machine can't
// provide the network or the disks.
//
// It must be the first process of new PID, mount and network namespaces. So no packet can leave, and the kernel removes
// all members, devices and mounts when it exits.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

const exitUnsupported = 77

var (
	memberCount   = flag.Int("members", 3, "")
	victimRole    = flag.String("victim", "leader", "")
	faultList     = flag.String("fault", "none", "")
	onTime        = flag.Duration("on", 0, "")
	offTime       = flag.Duration("off", 0, "")
	leaseTTL      = flag.Duration("ttl", 10*time.Second, "")
	pingInterval  = flag.Duration("keepalive", 30*time.Second, "")
	pingTimeout   = flag.Duration("keepalive-timeout", 10*time.Second, "")
	clientKind    = flag.String("clients", "all", "")
	sharedAddress = flag.Bool("shared-address", false, "")
	putsPerSecond = flag.Int("rate", 150, "")
	valueBytes    = flag.Int("size", 8192, "")
	earlyLength   = flag.Duration("settle", 10*time.Second, "")
	lateLength    = flag.Duration("length", 15*time.Second, "")
	logDirectory  = flag.String("logs", "", "")
)

func run(command ...string) error {
	if output, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, output)
	}
	return nil
}

// pause returns false if the context ends first.
func pause(ctx context.Context, duration time.Duration) bool {
	select {
	case <-time.After(duration):
		return true
	case <-ctx.Done():
		return false
	}
}

// serve prints the cluster's state, and again after each line of its input. The line "inject" starts the faults. It
// also writes the tick key, so that watchers have something to see. It returns at the end of the input.
func serve(ctx context.Context, c *cluster, plan *faultPlan) error {
	go func() {
		for pause(ctx, tickInterval) {
			go func() {
				ctx, cancel := context.WithTimeout(ctx, requestTimeout)
				defer cancel()
				c.observer.Put(ctx, tickKey, "")
			}()
		}
	}()

	var endpoints, ids []string
	for _, m := range c.members {
		endpoints, ids = append(endpoints, m.url(clientPort)), append(ids, fmt.Sprint(m.id))
	}
	for input := bufio.NewScanner(os.Stdin); ; {
		leader, term := c.leader(ctx)
		json.NewEncoder(os.Stdout).Encode(map[string]any{
			"endpoints": endpoints, "ids": ids, "victim": plan.victims[0].index, "leader": leader, "term": term})
		if !input.Scan() {
			return input.Err()
		}
		if input.Text() == "inject" {
			go plan.inject(ctx)
		}
	}
}

// serveDisks prints the mount points, and again after each line of its input, which is the duration of all flushes.
func serveDisks(c *cluster) error {
	var mountPoints []string
	for _, m := range c.members {
		mountPoints = append(mountPoints, m.disk.mountPoint())
	}
	for input := bufio.NewScanner(os.Stdin); ; {
		json.NewEncoder(os.Stdout).Encode(mountPoints)
		if !input.Scan() {
			return input.Err()
		}
		delay, err := time.ParseDuration(input.Text())
		if err != nil {
			return err
		}
		for _, m := range c.members {
			m.disk.flushDelayNs.Store(delay.Nanoseconds())
		}
	}
}

func runMode(ctx context.Context, c *cluster, mode string) error {
	faults, err := parseFaults(*faultList)
	if err != nil {
		return err
	}
	if err := c.waitUntilReady(ctx); err != nil {
		return err
	}
	plan, err := newFaultPlan(ctx, c, faults)
	if err != nil {
		return err
	}

	if mode == "serve" {
		return serve(ctx, c, plan)
	}
	result, err := measure(ctx, c, plan)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

func runCluster(mode string, store []string) (exitCode int, err error) {
	// The handlers stay until the exit, so that a second signal can't interrupt the cleanup.
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed stdout must not prevent the cleanup

	c := &cluster{}
	defer c.close()
	if mode == "check" {
		*memberCount = 1
	}
	if err := c.setUp(); err != nil {
		return exitUnsupported, err
	}
	if mode == "check" {
		return 0, nil
	}

	done := make(chan error, 1)
	if mode == "disks" {
		go func() { done <- serveDisks(c) }()
	} else {
		if err := c.start(store); err != nil {
			return 1, err
		}
		go func() { done <- runMode(ctx, c, mode) }()
	}
	select {
	case err = <-done:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	cancel()
	return 1, err
}

func main() {
	flag.Parse()
	if os.Getpid() != 1 || flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "faultbench needs namespaces of its own; run it with ./dev bench faults")
		os.Exit(2)
	}
	if exitCode, err := runCluster(flag.Arg(0), flag.Args()[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(exitCode)
	}
}
