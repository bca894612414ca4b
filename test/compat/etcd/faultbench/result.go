package main

import (
	"slices"
	"time"
)

const (
	goodLatency  = 100 * time.Millisecond
	timelineStep = 500 * time.Millisecond
)

// An interval describes the requests that were due in it. The percentiles include those that failed.
type interval struct {
	BeginS      float64 `json:"begin_s"`
	Requests    int     `json:"requests"`
	Failed      int     `json:"failed"`
	GoodPercent float64 `json:"good_percent"`
	P50Ms       float64 `json:"p50_ms"`
	P99Ms       float64 `json:"p99_ms"`

	// Successful responses from a victim, to clients that know other members and to those that don't.
	VictimServed       int `json:"victim_served"`
	VictimServedPinned int `json:"victim_served_pinned"`
}

type result struct {
	FaultBegin  time.Time `json:"fault_begin"` // for reading the logs
	Victims     []string  `json:"victims"`
	FirstLeader string    `json:"first_leader"`
	LateLeader  string    `json:"late_leader"` // when the faults end; empty if there is none
	NewTerms    uint64    `json:"new_terms"`

	Before interval `json:"before"`
	Early  interval `json:"early"`
	Late   interval `json:"late"`
	Healed interval `json:"healed"`

	LeasesLost   int            `json:"leases_lost"`
	RenewalGapsS []float64      `json:"renewal_gaps_s"` // each client's longest; it loses its lease at the TTL
	WatchesLost  int            `json:"watches_lost"`
	WatchLagsS   []float64      `json:"watch_lags_s"` // the age of each client's latest tick when the faults end
	Errors       map[string]int `json:"errors"`
	Timeline     []interval     `json:"timeline"`
}

func summarizeInterval(plan *faultPlan, requests []*request, begin, length time.Duration) interval {
	i := interval{BeginS: begin.Seconds()}
	var latenciesMs []float64
	goodCount := 0
	for _, r := range requests {
		if r.due < begin || r.due >= begin+length {
			continue
		}
		latenciesMs = append(latenciesMs, float64(r.latency.Microseconds())/1000)
		if r.err != nil {
			i.Failed++
			continue
		}
		if r.latency <= goodLatency {
			goodCount++
		}
		byVictim := slices.ContainsFunc(plan.victims, func(m *member) bool { return m.id == r.servedBy })
		if byVictim && r.client.pinned {
			i.VictimServedPinned++
		} else if byVictim {
			i.VictimServed++
		}
	}

	if i.Requests = len(latenciesMs); i.Requests > 0 {
		slices.Sort(latenciesMs)
		i.P50Ms, i.P99Ms = latenciesMs[i.Requests/2], latenciesMs[i.Requests*99/100]
		i.GoodPercent = float64(1000*goodCount/i.Requests) / 10 // rounds down, so that 98.96 doesn't pass for 99
	}
	return i
}

func (r *result) summarize(plan *faultPlan, clients []*client, requests []*request) {
	healedBegin := *earlyLength + *lateLength + recoveryLength
	r.Before = summarizeInterval(plan, requests, -beforeLength, beforeLength)
	r.Early = summarizeInterval(plan, requests, 0, *earlyLength)
	r.Late = summarizeInterval(plan, requests, *earlyLength, *lateLength)
	r.Healed = summarizeInterval(plan, requests, healedBegin, healedLength)
	for begin := -beforeLength; begin < healedBegin+healedLength; begin += timelineStep {
		r.Timeline = append(r.Timeline, summarizeInterval(plan, requests, begin, timelineStep))
	}

	for _, victim := range plan.victims {
		r.Victims = append(r.Victims, victim.name())
	}
	for _, c := range clients {
		r.RenewalGapsS = append(r.RenewalGapsS, time.Duration(c.renewalGapNs.Load()).Round(10*time.Millisecond).Seconds())
		if c.leaseLost.Load() {
			r.LeasesLost++
		}
		if c.watchLost.Load() {
			r.WatchesLost++
		}
	}
	r.Errors = map[string]int{}
	for _, request := range requests {
		if request.err != nil {
			r.Errors[request.err.Error()]++
		}
	}
}
