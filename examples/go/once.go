package main

import (
	"crypto/rand"
	"fmt"

	etcd "go.etcd.io/etcd/client/v3"
)

// once DAY sends the newsletter of that day at most once, however many machines have it in their crontab.
func once(arguments []string) {
	key, me := "newsletter/"+arguments[0], rand.Text()
	txn([]etcd.Cmp{missing(key)}, etcd.OpPut(key, me))
	if string(get(key).GetValue()) == me { // the value identifies the winner, even if a response was lost
		work("sending")
	} else {
		fmt.Println("another process sends it")
	}
}
