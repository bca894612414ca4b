// Lists of a prefix.

package main

import (
	"bytes"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var sortTargets = map[string]clientv3.SortTarget{"key": clientv3.SortByKey, "value": clientv3.SortByValue, "mod": clientv3.SortByModRevision}

// list reads the prefix again and again, and checks that it finds `expect` keys. The unit is one list, with all its pages.
func list(int) {
	read := map[string]func() int{"grpc": listGRPC, "stream": listStream, "gateway": listGateway, "rest": listREST}[via]
	var found int
	timed("", 500, 1, 60, func(int) { found = read() })
	check(found == number("expect", found), "found", found, "keys")
}

// listOptions translates the arguments rev, limit, minmod, only (keys or count) and sort (descending, by one of sortTargets).
func listOptions() []clientv3.OpOption {
	options := []clientv3.OpOption{
		clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)),
		clientv3.WithRev(int64(number("rev", 0))),
		clientv3.WithLimit(int64(number("limit", 0))),
		clientv3.WithMinModRev(int64(number("minmod", 0))),
	}
	switch text("only", "") {
	case "keys":
		options = append(options, clientv3.WithKeysOnly())
	case "count":
		options = append(options, clientv3.WithCountOnly())
	}
	if target := text("sort", ""); target != "" {
		options = append(options, clientv3.WithSort(sortTargets[target], clientv3.SortDescend))
	}
	return options
}

// listGRPC reads only the first page, unless paged=1.
func listGRPC() (found int) {
	options := listOptions()
	for from := prefix; ; {
		page := must(client.Get(ctx, from, options...))
		found += len(page.Kvs)
		if !isSet("paged") || !page.More {
			return found
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

func listStream() (found int) {
	for piece := range must(client.GetStream(ctx, prefix, listOptions()...)) {
		succeed(piece.Err())
		found += len(piece.Kvs)
	}
	return found
}

func listGateway() int { return bytes.Count(post("/v3/kv/range", gatewayPrefix()), []byte(`"key":`)) }

// listREST gets `path`, and then each next page.
func listREST() (found int) {
	for path := arguments["path"]; path != ""; {
		page := call("GET", path, nil)
		found += bytes.Count(page, []byte(`{"k":`))
		path = field(page[max(0, len(page)-2000-2*len(prefix)):], "next")
	}
	return found
}
