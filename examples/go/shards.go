package main

import (
	"fmt"
)

const shardCount = 6

// shards divides the shards among the running workers, and prints its own shards after each change.
func shards([]string) {
	session, release := keptLease()
	defer release()
	for ahead, workers := range lineUp("workers", session.Lease()) {
		var mine []string
		for shard := ahead; shard < shardCount; shard += workers {
			mine = append(mine, fmt.Sprint(shard))
		}
		show("shards:", mine)
	}
}
