package main

import (
	"fmt"
	"strings"

	etcd "go.etcd.io/etcd/client/v3"
)

// jobs add ID TEXT adds a job, once. jobs work does the jobs, the oldest first, and writes results/ID.
func jobs(arguments []string) {
	if arguments[0] == "add" {
		job, result := "jobs/todo/"+arguments[1], "results/"+arguments[1]
		txn([]etcd.Cmp{missing(job), missing(result)}, etcd.OpPut(job, arguments[2]))
		return
	}
	session, release := keptLease()
	defer release()
	me := fmt.Sprintf("%x", session.Lease())
	for found := range follow("jobs/") {
		values := map[string]string{}
		for _, kv := range found {
			values[string(kv.Key)] = string(kv.Value)
		}
		var mine, free []string
		for _, kv := range found {
			name, isJob := strings.CutPrefix(string(kv.Key), "jobs/todo/")
			if owner := values["jobs/claims/"+name]; isJob && owner == me {
				mine = append(mine, name)
			} else if isJob && owner == "" {
				free = append(free, name)
			}
		}
		if len(mine) > 0 {
			job, claim := "jobs/todo/"+mine[0], "jobs/claims/"+mine[0]
			result := work("job " + values[job])
			stillMine := etcd.Compare(etcd.Value(claim), "=", me)
			txn([]etcd.Cmp{stillMine}, etcd.OpDelete(job), etcd.OpDelete(claim), etcd.OpPut("results/"+mine[0], result))
		} else if len(free) > 0 { // the next iteration shows who claimed the job, even if this response is lost
			job, claim := "jobs/todo/"+free[0], "jobs/claims/"+free[0]
			waits := etcd.Compare(etcd.CreateRevision(job), ">", 0)
			txn([]etcd.Cmp{waits, missing(claim)}, etcd.OpPut(claim, me, etcd.WithLease(session.Lease())))
		}
	}
}
