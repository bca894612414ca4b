package main

import (
	"context"

	"go.etcd.io/etcd/client/v3/concurrency"
)

// election ADDRESS waits until it leads. `coracle elect scheduler --listen` shows the leader's address.
func election(arguments []string) {
	session, release := keptLease()
	defer release()
	scheduler := concurrency.NewElection(session, "scheduler")
	await(func(ctx context.Context) error { return scheduler.Campaign(ctx, arguments[0]) })
	// Campaign also returns if our key was deleted meanwhile. Proclaim then fails.
	await(func(ctx context.Context) error { return scheduler.Proclaim(ctx, arguments[0]) })
	work("leading")
}
