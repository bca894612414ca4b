package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

// counter ORDER... prints the invoice number of each order. The numbers have no gaps, and an order keeps its number.
func counter(orders []string) {
	for _, order := range orders {
		receipt := "invoices/of/" + order // detects whether an attempt without a response was applied
		found := get(receipt)
		for ; found == nil; found = get(receipt) {
			last := get("invoices/last")
			next := fmt.Sprint(number(last) + 1)
			unchanged := etcd.Compare(etcd.ModRevision("invoices/last"), "=", last.GetModRevision())
			if !txn([]etcd.Cmp{unchanged, missing(receipt)}, etcd.OpPut("invoices/last", next), etcd.OpPut(receipt, next)) {
				time.Sleep(rand.N(100 * time.Millisecond)) // so that the losers don't collide again
			}
		}
		fmt.Println(order, number(found))
	}
}
