// Uses the client that openapi-generator has generated: use_client URL. test_generated_clients.py runs it, on a restored node.
package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"net/http"
	"os"

	client "github.com/test/client"
)

func must[T any](result T, _ *http.Response, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return result
}

func expect(holds bool, what string) {
	if !holds {
		log.Fatal("not true: ", what)
	}
}

func bodyOf(text string) *os.File {
	file, err := os.CreateTemp(".", "value")
	must(0, nil, err)
	must(0, nil, os.WriteFile(file.Name(), []byte(text), 0o600))
	return file
}

func main() {
	configuration := client.NewConfiguration()
	configuration.Servers = client.ServerConfigurations{{URL: os.Args[1]}}
	api, ctx, key := client.NewAPIClient(configuration).DefaultAPI, context.Background(), "app/a b?é"

	revision := must(api.PutKey(ctx, key).Body(bodyOf("old")).Execute()).Revision
	expect(revision > math.MaxUint32, "the revision needs 64 bits")
	must(api.PutKey(ctx, key).Body(bodyOf("new")).IfMatch(fmt.Sprintf(`"%d"`, revision)).Execute())
	expect(must(api.GetKey(ctx, key).Revision(revision).Execute()).GetV() == "old", "an old revision can be read")
	expect(must(api.ListKeys(ctx).Prefix("app/").Execute()).Data[0].Record.Revision == revision+1, "a list has the revision")
	expect(must(api.ListChanges(ctx).Key(key).Execute()).Changes[1].Revision == revision, "the history has the revision")

	lease := must(api.GrantLease(ctx).Ttl(600).Execute()).Lease
	expect(must(api.AcquireLock(ctx, "jobs").Lease(lease).Body(bodyOf("host-a")).Execute()).CreateRevision == revision+2, "a lock has its fencing token")
	must(api.RevokeLease(ctx, lease).Execute())

	expect(must(api.ShowCluster(ctx).Execute()).Members[0].IsLeader, "the node leads")
	must(api.ListMembers(ctx).Execute())
	must(api.ShowFindings(ctx).Execute())
	must(api.ShowUsage(ctx).Execute())
	must(api.ShowLoad(ctx).Execute())
	must(api.ListBackups(ctx).Execute())

	remove := client.OperationsInnerOneOf1{Op: "delete", K: &key}
	put := client.OperationsInnerOneOf{Op: "put", K: client.PtrString("app/done"), V: client.PtrString("")}
	txn := client.TransactRequest{
		If:   []client.Condition{{K: &key, Revision: client.PtrInt64(revision + 1)}},
		Then: []client.OperationsInner{{OperationsInnerOneOf1: &remove}, {OperationsInnerOneOf: &put}},
	}
	expect(must(api.Transact(ctx).TransactRequest(txn).Execute()).Succeeded, "a transaction compares the revision")
}
