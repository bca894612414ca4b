package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	cpuPeriod     = 500 * time.Millisecond
	failoverDelay = time.Second
)

// A fault has a duration, a number or neither, depending on its name.
type fault struct {
	name     string
	duration time.Duration
	number   float64
}

func parseFaults(list string) (faults []fault, err error) {
	for text := range strings.SplitSeq(list, ",") {
		name, value, _ := strings.Cut(text, "=")
		f := fault{name: name}
		switch name {
		case "disk", "delay":
			f.duration, err = time.ParseDuration(value)
		case "loss", "mbit", "mtu", "cpu":
			f.number, err = strconv.ParseFloat(value, 64)
		case "none", "stall", "link", "deaf", "vanish", "kill", "stop", "failover":
		default:
			err = errors.New("unknown fault")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", text, err)
		}
		faults = append(faults, f)
	}
	return faults, nil
}

// A faultPlan fixes the victims at the start. They keep their faults when the leadership moves.
type faultPlan struct {
	*cluster
	faults      []fault
	victims     []*member
	firstLeader *member
	firstTerm   uint64
}

func newFaultPlan(ctx context.Context, c *cluster, faults []fault) (*faultPlan, error) {
	leader, term := c.leader(ctx)
	if leader == noLeader {
		return nil, errors.New("the cluster lost its leader before any fault")
	}
	plan := &faultPlan{cluster: c, faults: faults, firstLeader: c.members[leader], firstTerm: term}
	switch *victimRole {
	case "leader":
		plan.victims = []*member{plan.firstLeader}
	case "follower":
		plan.victims = []*member{plan.firstFollower()}
	default:
		plan.victims = c.members
	}
	return plan, nil
}

func (p *faultPlan) firstFollower() *member {
	return p.members[(p.firstLeader.index+1)%len(p.members)]
}

func (p *faultPlan) healthyMembers() []*member {
	return slices.DeleteFunc(slices.Clone(p.members), func(m *member) bool { return slices.Contains(p.victims, m) })
}

// inject keeps up the faults until the context ends. With -on and -off, they come and go.
func (p *faultPlan) inject(ctx context.Context) {
	if *onTime == 0 {
		p.injectOnce(ctx)
		return
	}
	for again := true; again; again = pause(ctx, *offTime) {
		period, cancel := context.WithTimeout(ctx, *onTime)
		p.injectOnce(period)
		cancel()
	}
}

func (p *faultPlan) injectOnce(ctx context.Context) {
	var injecting sync.WaitGroup
	for _, victim := range p.victims {
		for _, f := range p.faults {
			injecting.Go(func() { p.apply(ctx, f, victim) })
		}
	}
	injecting.Wait()
	<-ctx.Done()

	for _, victim := range p.victims {
		victim.disk.heal()
		p.impairLinks(victim, p.members, func(i *impairment) { *i = impairment{} })
	}
}

func (p *faultPlan) impairLinks(victim *member, peers []*member, change func(*impairment)) {
	for _, peer := range peers {
		p.links[victim.index][peer.index].impair(change)
		p.links[peer.index][victim.index].impair(change)
	}
}

func (p *faultPlan) apply(ctx context.Context, f fault, victim *member) {
	cut := func(i *impairment) { i.lossPercent = 100 }
	switch f.name {
	case "disk":
		victim.disk.flushDelayNs.Store(f.duration.Nanoseconds())
	case "stall":
		victim.disk.stalled.Store(true)
	case "delay":
		p.impairLinks(victim, p.members, func(i *impairment) { i.delay = f.duration })
	case "loss":
		p.impairLinks(victim, p.members, func(i *impairment) { i.lossPercent = f.number })
	case "mbit":
		p.impairLinks(victim, p.members, func(i *impairment) { i.mbit = f.number })
	case "mtu":
		p.impairLinks(victim, p.members, func(i *impairment) { i.mtuBytes = int(f.number) })
	case "link":
		peer := p.firstLeader
		if victim == peer {
			peer = p.firstFollower()
		}
		p.impairLinks(victim, []*member{peer}, cut)
	case "deaf":
		for _, peer := range p.members {
			p.links[peer.index][victim.index].impair(cut)
		}
	case "vanish":
		hosts := append(slices.Clone(p.members), &member{index: len(p.members)}) // the last is the clients' host
		p.impairLinks(victim, hosts, cut)
		<-ctx.Done()
		p.impairLinks(victim, hosts, func(i *impairment) { *i = impairment{} })
	case "cpu":
		throttle(ctx, victim, time.Duration(f.number/100*float64(cpuPeriod)))
	case "kill":
		victim.signal(syscall.SIGKILL)
	case "stop":
		victim.signal(syscall.SIGTERM)
	case "failover":
		if pause(ctx, failoverDelay) {
			p.firstLeader.signal(syscall.SIGKILL)
		}
	}
}

// throttle lets the member run only for the given part of each cpuPeriod.
func throttle(ctx context.Context, m *member, quota time.Duration) {
	defer m.signal(syscall.SIGCONT)
	for ctx.Err() == nil {
		m.signal(syscall.SIGSTOP)
		if pause(ctx, cpuPeriod-quota) && quota > 0 {
			m.signal(syscall.SIGCONT)
			pause(ctx, quota)
		}
	}
}
