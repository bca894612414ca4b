// Timed parts, and the loops that run in them.

package main

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

var (
	stdin = bufio.NewReader(os.Stdin)
	began time.Time
)

func begin(part string) {
	fmt.Println("begin", part)
	stdin.ReadString('\n')
	began = time.Now()
}

// end reports that the part has done n units of work. The fields of `more` become part of the measurement.
func end(n int, more object) {
	if more == nil {
		more = object{}
	}
	more["n"], more["wall"] = n, time.Since(began).Seconds()
	fmt.Println("end", string(toJSON(more)))
	stdin.ReadString('\n')
}

// membersCPU returns the CPU time that the members have used.
func membersCPU() (sum time.Duration) {
	for _, pid := range strings.Fields(text("pids", "")) {
		var used unix.Timespec
		succeed(unix.ClockGettime(int32(^must(strconv.Atoi(pid))<<3|2), &used)) // the ID that clock_getcpuclockid(3) returns
		sum += time.Duration(used.Nano())
	}
	return sum
}

// each calls f up to n times, from several workers, and returns the number of calls. If budgetMs isn't 0, it stops once the
// members have used that much CPU time. A limit on the elapsed time would shrink the sample on a busy machine.
func each(n, workers, budgetMs int, f func(i int)) int {
	var next, done atomic.Int64
	var group sync.WaitGroup
	until := membersCPU() + time.Duration(budgetMs)*time.Millisecond
	for range workers {
		group.Go(func() {
			for budgetMs == 0 || done.Load() == 0 || membersCPU() < until {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				f(i)
				done.Add(1)
			}
		})
	}
	group.Wait()
	return int(done.Load())
}

// timed runs `each` as a part, whose unit is one call.
func timed(part string, n, workers, budgetMs int, f func(i int)) int {
	begin(part)
	n = each(n, workers, budgetMs, f)
	end(n, nil)
	return n
}

func timedOnce(part string, f func()) { timed(part, 1, 1, 0, func(int) { f() }) }
