#!/usr/bin/env bash
# election.sh ADDRESS: waits until it leads. `curl localhost:7777/v1/locks/scheduler` shows the leader's address.
source "$(dirname "$0")/common.sh"

hold scheduler "$1"
work leading
