#!/usr/bin/env bash
# timed.sh NICENESS COMMAND... - runs a test for Meson, and appends a line with its CPU time to stderr, for tools/tests.py.
#
# The time includes all descendants that were waited for. So it lacks those that detach themselves, or whose parent is killed.

niceness=$1
shift
# Meson gives each test a session of its own. If Linux schedules sessions as groups, only the niceness of the group counts (sched(7)).
[ "$niceness" -eq 0 ] || echo "$niceness" 2>/dev/null >/proc/self/autogroup
TIMEFORMAT='CPU time: %U s user, %S s system'
time nice -n "$niceness" "$@"
