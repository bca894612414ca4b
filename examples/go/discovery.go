package main

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	etcd "go.etcd.io/etcd/client/v3"
)

// discovery register ADDRESS announces an instance while it runs. discovery follow prints all instances after each change.
func discovery(arguments []string) {
	for arguments[0] == "register" { // a service should keep running if its lease expires, so it registers again
		address, lease := arguments[1], grant()
		response, err := retry(func(ctx context.Context) (*etcd.PutResponse, error) {
			return db.Put(ctx, "services/web/"+address, address, etcd.WithLease(lease))
		})
		if !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			must(response, err)
			for range must(db.KeepAlive(context.Background(), lease)) { // until the lease expires
			}
		}
	}
	for found := range follow("services/web/") {
		var addresses []string
		for _, kv := range found {
			addresses = append(addresses, string(kv.Value))
		}
		slices.Sort(addresses)
		show("instances:", addresses)
	}
}
