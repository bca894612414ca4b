// Surveybench is the load of ./dev bench survey: `surveybench OPERATION NAME=VALUE...`.
//
// An operation has one or more timed parts. Around each, the program prints "begin PART" and "end JSON", and waits for a line on
// stdin, so that bench/survey/meter.py can read the members' CPU time. The program exits with 1 if a response is wrong.
//
// These arguments apply to most operations:
//
//	url, pids              the member to call, and the processes of all members
//	via                    the interface: grpc, gateway, rest, restjson (REST with JSON bodies), sse or stream (RangeStream)
//	n                      the number of keys, leases, watches or clients
//	prefix, folders, seed  the keys are PREFIX/FOLDER/NAME, with so many folders
//	bytes, kind, gen       the values; another generation gives the same keys other values
//	user, basic, ca, cert  the credentials; basic=1 sends the password with each request
//	fresh                  1 opens a connection for each HTTP request
package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

var operations = map[string]func(n int){
	"fill":        timedFill,
	"values":      values,
	"get":         gets,
	"latency":     latency,
	"delete":      deletePrefix,
	"compact":     compact,
	"list":        list,
	"txn":         txn,
	"swaps":       swaps,
	"leases":      leases,
	"httpleases":  httpLeases,
	"ttlput":      putsWithTTL,
	"expiry":      expiry,
	"locks":       locks,
	"catchup":     catchUp,
	"watches":     watches,
	"resume":      resume,
	"fanout":      fanout,
	"enable":      enableAuth,
	"login":       logins,
	"permissions": permissions,
	"users":       manyUsers,
	"roles":       manyRoles,
	"fetch":       fetch,
	"connect":     connections,
}

var (
	arguments     = map[string]string{}
	prefix, via   string
	seed, folders uint64
)

func text(name, otherwise string) string {
	if value, ok := arguments[name]; ok {
		return value
	}
	return otherwise
}

func number(name string, otherwise int) int {
	if value, ok := arguments[name]; ok {
		return must(strconv.Atoi(value))
	}
	return otherwise
}

func isSet(name string) bool { return number(name, 0) == 1 }

func fail(what ...any) {
	fmt.Fprintf(os.Stderr, "%.300s\n", fmt.Sprintln(what...))
	os.Exit(1)
}

func check(good bool, what ...any) {
	if !good {
		fail(what...)
	}
}

func succeed(err error) { check(err == nil, err) }

func must[T any](value T, err error) T {
	succeed(err)
	return value
}

func main() {
	check(len(os.Args) > 1, "usage: surveybench OPERATION NAME=VALUE...; run it with ./dev bench survey")
	time.AfterFunc(9*time.Minute, func() { fail("timed out") })
	for _, argument := range os.Args[2:] {
		name, value, _ := strings.Cut(argument, "=")
		arguments[name] = value
	}
	if os.Args[1] == "floor" {
		floor()
		return
	}

	operation, ok := operations[os.Args[1]]
	check(ok, "unknown operation", os.Args[1])
	prefix, via = text("prefix", "/x/"), text("via", "grpc")
	seed, folders = uint64(number("seed", 1)), uint64(max(1, number("folders", 50)))
	openClients()
	operation(number("n", 1))
}
