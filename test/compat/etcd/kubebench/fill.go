package main

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	fillWorkerCount = 4
	fillTxnPuts     = 100 // about 1 MB, which is within the default limits of a request
)

// runFill writes each pod as pending and then as running. A pending pod is smaller, so some pods get a third version,
// until the history is as large as the live data.
func runFill() any {
	kv, r := pb.NewKVClient(connect()), pods()
	pendingBytes, runningBytes := len(r.first.bytes), len(r.later.bytes)
	count := (int(*liveBytes) + runningBytes - 1) / runningBytes
	thirdCount := (count*(runningBytes-pendingBytes) + runningBytes - 1) / runningBytes

	var states []state
	var buffers [fillWorkerCount][fillTxnPuts][]byte
	puts := 0
	for round, roundCount := range []int{count, count, thirdCount} {
		inParallel(fillWorkerCount, (roundCount+fillTxnPuts-1)/fillTxnPuts, func(worker, batch int) {
			request := &pb.TxnRequest{}
			for i := range min(fillTxnPuts, roundCount-batch*fillTxnPuts) {
				id, buffer := batch*fillTxnPuts+i, &buffers[worker][i]
				*buffer = r.value(*buffer, id, int64(round+1))
				request.Success = append(request.Success, putOp(r.key(id), *buffer, 0))
				transferredBytes.Add(int64(len(*buffer)))
			}
			must(kv.Txn(context.Background(), request))
		})
		puts += roundCount
		states = append(states, state{Revision: currentRevision(kv), Objects: count, Puts: puts})
	}
	live := int64(count * runningBytes)
	return map[string]any{"live_bytes": live, "history_bytes": transferredBytes.Load() - live, "states": states}
}
