// The least that a command can spend on a file.

package main

import (
	"crypto/sha256"
	"io"
	"os"
	"syscall"
)

func ownCPUSeconds() float64 {
	var usage syscall.Rusage
	succeed(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

// floor reads and hashes `file`. With `to`, it also writes and fsyncs a temporary copy. It reports its CPU time as `own`.
func floor() {
	begin("")
	before, sink := ownCPUSeconds(), io.Writer(sha256.New())
	var copied *os.File
	if path := text("to", ""); path != "" {
		copied = must(os.Create(path))
		defer os.Remove(path)
		sink = io.MultiWriter(sink, copied)
	}
	source := struct{ io.Reader }{must(os.Open(arguments["file"]))} // hides WriteTo, which would ignore the buffer
	must(io.CopyBuffer(sink, source, make([]byte, 256<<10)))
	if copied != nil {
		succeed(copied.Sync())
	}
	end(1, object{"own": ownCPUSeconds() - before})
}
