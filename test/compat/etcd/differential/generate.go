package differential

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/health/grpc_health_v1"
)

const (
	transactionOpsMost = 128
	leasesMost         = 10
	ttlLongest         = 9_000_000_000
	// No lease of the sequence may expire while it runs.
	ttlShortest = 100_000
	alarmSteps  = 12
)

// There are few keys, so that requests conflict. Some are neighbors or prefixes of each other, or have bytes from both ends of
// the range.
var keys = strings.Split("a|a\x00|a/|a/1|a/2|ab|b|c|d|e|f|g|\x00|\x00\x00|\xff|\xff\xff|zebra|\xc3\xa9", "|")
var values = []string{"", "", "0", "1", "2", "10", "\x00", "\xff", "a rather long value, much longer than the others"}

// generator creates random calls. All that it knows about the store comes from the reference server's responses, so the sequence
// depends only on the seed.
type generator struct {
	rng       *rand.Rand
	revision  int64
	compacted int64
	// compactions are the revisions of all compactions.
	compactions map[int64]bool
	leases      []int64
	// ownIDs are the leases whose ids the sequence chose. Keys that contain such an id are equal on both sides.
	ownIDs map[int64]bool
	// next are calls that must follow.
	next []*call
	// alarm is the raised alarm or NONE, and alarmFor is the number of steps until it is disarmed.
	alarm    pb.AlarmType
	alarmFor int
	// learners counts the learners that were added.
	learners int
	// node is the member that handled the last successful write. This member has applied the write and all earlier ones.
	node    int
	leaders []*v3electionpb.LeaderKey
	locks   [][]byte
	// users is nil as long as there are no users.
	users *authGenerator
}

func newGenerator(seed uint64) *generator {
	return &generator{rng: rand.New(rand.NewPCG(seed, 5)), revision: 1, compactions: map[int64]bool{}, ownIDs: map[int64]bool{}}
}

func (g *generator) chance(one int) bool { return g.rng.IntN(one) == 0 }

func pick[T any](g *generator, from ...T) T { return from[g.rng.IntN(len(from))] }

// call creates the next call.
func (g *generator) call() *call {
	if len(g.next) > 0 {
		c := g.next[0]
		g.next = g.next[1:]
		if !c.anyNode {
			c.node = g.node
		}
		return c
	}
	if g.alarmFor > 0 {
		g.alarmFor--
		if g.alarmFor == 0 {
			return g.alarmChange(pb.AlarmRequest_DEACTIVATE, g.alarm)
		}
	}
	if g.chance(500) {
		return g.alarmCall()
	}
	if g.chance(1000) {
		g.next = g.learnerComesAndGoes()
		return g.call()
	}
	if g.users != nil && g.chance(4) {
		return g.users.call()
	}
	c := g.anyCall()
	c.as = g.someone()
	c.node = g.node
	if !serializable(c) && (c.method.writes || g.chance(3)) {
		c.node = g.rng.IntN(1 << 20)
	}
	c.hasLeader = g.chance(20)
	c.gateway = c.method.path != "" && !c.method.stream && g.chance(8) && !serverChooses(c)
	return c
}

// serializable returns true if the response depends on what the member has applied, or on its local state. Such a call goes to the
// member that is known to be up to date.
func serializable(c *call) bool {
	switch request := c.request.(type) {
	case *pb.RangeRequest:
		return request.Serializable
	case *pb.TxnRequest:
		ops := slices.Concat(request.Success, request.Failure)
		return len(ops) > 0 && !slices.ContainsFunc(ops, func(op *pb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() })
	case *pb.LeaseGrantRequest: // and the next two: difference 'alarms and requests that can't succeed'
		return request.TTL > ttlLongest
	case *pb.LeaseRevokeRequest:
		return request.ID == 0
	case *pb.CompactionRequest:
		return request.Revision <= 0
	case *pb.MemberListRequest:
		return !request.Linearizable
	case *pb.LeaseKeepAliveRequest, *pb.HashKVRequest, *pb.HashRequest, *pb.StatusRequest:
		return true
	}
	return false
}

func serverChooses(c *call) bool {
	request, ok := c.request.(*pb.LeaseGrantRequest)
	return ok && request.ID == 0
}

func (g *generator) at(m *method, request proto.Message) *call {
	return &call{method: m, request: request, node: g.node}
}

func (g *generator) anyCall() *call {
	switch n := g.rng.IntN(1000); {
	case n < 330:
		return &call{method: put, request: g.put()}
	case n < 530:
		return &call{method: rangeKeys, request: g.rangeRequest()}
	case n < 560:
		request := g.rangeRequest()
		if _, valid := pb.RangeRequest_SortTarget_name[int32(request.SortTarget)]; valid && request.SortOrder == pb.RangeRequest_NONE {
			request.SortTarget = pb.RangeRequest_KEY // difference 'order of streamed ranges'
		}
		return &call{method: rangeStream, request: request}
	case n < 640:
		return &call{method: deleteRange, request: g.delete()}
	case n < 840:
		return &call{method: txn, request: g.txn(0)}
	case n < 844:
		return &call{method: compact, request: g.compaction()}
	case n < 868:
		return g.grant()
	case n < 878:
		return &call{method: pick(g, leaseRevoke, leaseRevoke, leaseRevokeOld), request: &pb.LeaseRevokeRequest{ID: g.lease()}}
	case n < 898:
		return &call{method: leaseTimeToLive, request: &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: g.chance(2)}}
	case n < 908:
		return &call{method: leaseKeepAlive, request: &pb.LeaseKeepAliveRequest{ID: g.lease()}}
	case n < 915:
		return &call{method: leaseLeases, request: &pb.LeaseLeasesRequest{}}
	case n < 922:
		return &call{method: alarm, request: &pb.AlarmRequest{Action: pb.AlarmRequest_GET,
			Alarm: pick(g, pb.AlarmType_NONE, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT)}}
	case n < 926:
		return &call{method: status, request: &pb.StatusRequest{}}
	case n < 932:
		revision := g.someRevision()
		if g.compactions[revision] {
			revision = 0 // difference 'hashes of compactions'
		}
		return &call{method: hashKV, request: &pb.HashKVRequest{Revision: revision}}
	case n < 934:
		return &call{method: hash, request: &pb.HashRequest{}}
	case n < 936:
		return &call{method: memberList, request: &pb.MemberListRequest{Linearizable: g.chance(2)}}
	case n < 937:
		return &call{method: authStatus, request: &pb.AuthStatusRequest{}}
	case n < 939:
		return &call{method: authenticate, request: &pb.AuthenticateRequest{Name: pick(g, "", "root"), Password: pick(g, "", "secret")}}
	case n < 941:
		return &call{method: healthCheck, request: &grpc_health_v1.HealthCheckRequest{
			Service: pick(g, "", "", "etcdserverpb.KV", "nobody")}}
	case n < 943:
		return &call{method: downgrade, request: &pb.DowngradeRequest{Action: pb.DowngradeRequest_VALIDATE,
			Version: pick(g, "", "3", "3.x", "4.0.0", "3.5.0", "3.8.0", "3.7.0")}}
	default:
		return g.coordination()
	}
}

// ---- Parts of requests ----

func (g *generator) key() []byte {
	if g.chance(60) {
		return nil
	}
	return []byte(pick(g, keys...))
}

func (g *generator) keyRange() (key, end []byte) {
	key, end = g.anyRange()
	if g.users != nil && len(end) > 0 && !bytes.Equal(end, []byte{0}) && bytes.Compare(end, key) <= 0 {
		end = nil // difference 'empty ranges'
	}
	return key, end
}

func (g *generator) anyRange() (key, end []byte) {
	key = g.key()
	switch n := g.rng.IntN(20); {
	case n < 8:
		return key, nil
	case n < 11:
		return key, prefixEnd(key)
	case n < 15:
		return key, g.key()
	case n < 17:
		return key, []byte{0}
	case n < 18:
		return []byte{0}, []byte{0}
	case n < 19:
		return key, key
	default:
		return []byte(pick(g, "a", "", "a/")), []byte(pick(g, "b", "a0", "\xff\xff\xff"))
	}
}

func prefixEnd(prefix []byte) []byte {
	end := slices.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] < 0xff {
			end[i]++
			return end[:i+1]
		}
	}
	return []byte{0}
}

func (g *generator) value() []byte {
	if g.chance(400) {
		return []byte(strings.Repeat(pick(g, "x", "long "), 20_000))
	}
	if g.chance(10) {
		return fmt.Appendf(nil, "value %d", g.rng.IntN(1000))
	}
	return []byte(pick(g, values...))
}

// someRevision returns a revision that can usually be read.
func (g *generator) someRevision() int64 {
	switch n := g.rng.IntN(20); {
	case n < 8:
		return 0
	case n < 14:
		return g.compacted + g.rng.Int64N(g.revision-g.compacted+1)
	case n < 15:
		return g.revision
	case n < 16:
		return g.compacted
	case n < 17:
		return g.compacted - 1
	case n < 18:
		return g.revision + 1 + g.rng.Int64N(3)
	case n < 19:
		return pick(g, int64(-1), -7, math.MinInt64)
	default:
		return pick(g, int64(1), 2, math.MaxInt64)
	}
}

// existingRevision returns a revision near those of existing keys, for filters and compares.
func (g *generator) existingRevision() int64 {
	if g.chance(8) {
		return pick(g, int64(-1), 1, math.MaxInt64, math.MinInt64)
	}
	return g.revision - g.rng.Int64N(min(g.revision, 60))
}

func (g *generator) lease() int64 {
	if len(g.leases) > 0 && !g.chance(4) {
		return pick(g, g.leases...)
	}
	return pick(g, int64(1), 2, 3, 7, 0, -5, 999, math.MaxInt64)
}

// ---- Requests ----

func (g *generator) put() *pb.PutRequest {
	request := &pb.PutRequest{Key: g.key(), Value: g.value(), PrevKv: g.chance(4)}
	if g.chance(4) {
		request.Lease = g.lease()
	}
	if g.chance(15) {
		request.IgnoreValue = true
		if !g.chance(4) {
			request.Value = nil
		}
	}
	if g.chance(15) {
		request.IgnoreLease = true
		if !g.chance(4) {
			request.Lease = 0
		}
	}
	return request
}

func (g *generator) rangeRequest() *pb.RangeRequest {
	request := &pb.RangeRequest{Serializable: g.chance(3)}
	request.Key, request.RangeEnd = g.keyRange()
	if g.chance(2) {
		request.Revision = g.someRevision()
	}
	if g.chance(3) {
		request.Limit = pick(g, int64(1), 1, 2, 3, 5, 12, 1000, -1, math.MaxInt64)
	}
	if g.chance(3) {
		request.SortOrder = pb.RangeRequest_SortOrder(g.rng.IntN(3))
		request.SortTarget = pb.RangeRequest_SortTarget(g.rng.IntN(5))
	}
	if g.chance(80) {
		request.SortOrder = pick(g, pb.RangeRequest_SortOrder(3), -1)
	}
	if g.chance(80) {
		request.SortTarget = pick(g, pb.RangeRequest_SortTarget(5), -1)
	}
	request.KeysOnly = g.chance(6)
	request.CountOnly = g.chance(8)
	if g.chance(5) {
		for _, bound := range []*int64{
			&request.MinModRevision, &request.MaxModRevision, &request.MinCreateRevision, &request.MaxCreateRevision,
		} {
			if g.chance(3) {
				*bound = g.existingRevision()
			}
		}
	}
	return request
}

func (g *generator) delete() *pb.DeleteRangeRequest {
	request := &pb.DeleteRangeRequest{PrevKv: g.chance(3)}
	request.Key, request.RangeEnd = g.keyRange()
	// Most deletes are for few keys. Otherwise no key would ever become old.
	if len(request.RangeEnd) > 0 && g.chance(2) {
		request.RangeEnd = nil
	}
	return request
}

func (g *generator) compare() *pb.Compare {
	compare := &pb.Compare{
		Key:    g.key(),
		Result: pb.Compare_CompareResult(g.rng.IntN(4)),
		Target: pb.Compare_CompareTarget(g.rng.IntN(5)),
	}
	if g.chance(4) {
		compare.Key, compare.RangeEnd = g.keyRange()
	}
	union := compare.Target
	if g.chance(40) {
		union = pb.Compare_CompareTarget(g.rng.IntN(6)) // a union field that doesn't belong to the target, or none
	}
	switch union {
	case pb.Compare_VERSION:
		compare.TargetUnion = &pb.Compare_Version{Version: pick(g, int64(0), 0, 1, 1, 2, 3, -1)}
	case pb.Compare_CREATE:
		compare.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: pick(g, 0, g.existingRevision())}
	case pb.Compare_MOD:
		compare.TargetUnion = &pb.Compare_ModRevision{ModRevision: pick(g, 0, g.existingRevision())}
	case pb.Compare_VALUE:
		compare.TargetUnion = &pb.Compare_Value{Value: []byte(pick(g, values...))}
	case pb.Compare_LEASE:
		compare.TargetUnion = &pb.Compare_Lease{Lease: pick(g, 0, g.lease())}
	}
	// The order of two ids that the servers chose has no meaning.
	if lease := compare.GetLease(); lease > 1<<20 && lease < math.MaxInt64 {
		compare.Result = pick(g, pb.Compare_EQUAL, pb.Compare_NOT_EQUAL)
	}
	if g.chance(200) {
		compare.Result = pick(g, pb.Compare_CompareResult(4), -1)
	}
	if g.chance(200) {
		compare.Target = pick(g, pb.Compare_CompareTarget(5), -1)
	}
	return compare
}

func (g *generator) op(depth int) *pb.RequestOp {
	switch n := g.rng.IntN(100); {
	case n < 40:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: g.put()}}
	case n < 65:
		request := g.rangeRequest()
		// Otherwise most transactions would fail.
		if g.chance(2) {
			request.Revision = 0
		}
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: request}}
	case n < 82:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.delete()}}
	case n < 98:
		if depth >= 3 {
			return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{}}}
		}
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: g.txn(depth + 1)}}
	default:
		return &pb.RequestOp{}
	}
}

func (g *generator) txn(depth int) *pb.TxnRequest {
	request := &pb.TxnRequest{}
	for range pick(g, 0, 1, 1, 1, 2, 3) {
		request.Compare = append(request.Compare, g.compare())
	}
	most := max(1, 4-depth)
	for range g.rng.IntN(most + 1) {
		request.Success = append(request.Success, g.op(depth))
	}
	for range g.rng.IntN(most + 1) {
		request.Failure = append(request.Failure, g.op(depth))
	}
	if depth == 0 && g.chance(60) {
		g.lengthen(request)
	}
	if depth == 0 {
		spareEtcd(request)
	}
	return request
}

// spareEtcd removes what crashes a real etcd (docs/reference/etcd.md, 'Transactions that crash etcd'). Such an etcd doesn't notice that
// a delete of all keys from a given key onward overlaps a put. Then it misses the key whose value or lease the put wants to keep, or,
// after a compaction at that revision, the key itself.
func spareEtcd(request *pb.TxnRequest) {
	puts := false
	everyOp(request, func(op *pb.RequestOp) { puts = puts || op.GetRequestPut() != nil })
	everyOp(request, func(op *pb.RequestOp) {
		if remove := op.GetRequestDeleteRange(); remove != nil && puts && string(remove.RangeEnd) == "\x00" {
			remove.RangeEnd = []byte("\xff\xff\xff")
		}
	})
}

func everyOp(request *pb.TxnRequest, do func(*pb.RequestOp)) {
	for _, op := range slices.Concat(request.Success, request.Failure) {
		do(op)
		if inner := op.GetRequestTxn(); inner != nil {
			everyOp(inner, do)
		}
	}
}

// lengthen makes a part of the transaction about as long as the limit allows.
func (g *generator) lengthen(request *pb.TxnRequest) {
	count := transactionOpsMost + pick(g, -1, 0, 0, 1, 2)
	keyOf := func(i int) []byte { return fmt.Appendf(nil, "many/%03d", i) }
	puts := func(count int) (ops []*pb.RequestOp) {
		for i := range count {
			ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
				RequestPut: &pb.PutRequest{Key: keyOf(i), Value: g.value()}}})
		}
		return ops
	}
	switch g.rng.IntN(6) {
	case 0:
		request.Compare = nil
		for i := range count {
			request.Compare = append(request.Compare, &pb.Compare{
				Key: keyOf(i), Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: 0}})
		}
	case 1:
		request.Success = puts(count)
	case 2:
		request.Failure = puts(count)
	case 3:
		request.Success, request.Failure = puts(transactionOpsMost), puts(transactionOpsMost)
	default:
		outer := 1 + g.rng.IntN(60)
		inner := &pb.TxnRequest{Success: puts(count - outer)}
		request.Compare, request.Failure = nil, nil
		request.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}}
		for range outer - 1 {
			request.Success = append(request.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{
				RequestRange: &pb.RangeRequest{Key: []byte("a")}}})
		}
	}
	g.next = append(g.next, g.at(deleteRange, &pb.DeleteRangeRequest{Key: []byte("many/"), RangeEnd: []byte("many0")}))
}

func (g *generator) compaction() *pb.CompactionRequest {
	request := &pb.CompactionRequest{Physical: g.chance(2)}
	switch n := g.rng.IntN(10); {
	case n < 5:
		// Keeps some old revisions readable.
		request.Revision = max(g.compacted+1, g.revision-20-g.rng.Int64N(100))
	case n < 6:
		request.Revision = g.revision
	case n < 7:
		request.Revision = g.compacted
	default:
		request.Revision = pick(g, g.compacted-1, g.revision+1, 0, -1, math.MaxInt64, math.MinInt64)
	}
	// docs/reference/etcd.md, 'Compaction at 0': etcd accepts it once, before any other compaction.
	if request.Revision == 0 && g.compacted <= 0 {
		request.Revision = -1
	}
	return request
}

func (g *generator) grant() *call {
	request := &pb.LeaseGrantRequest{TTL: ttlShortest + g.rng.Int64N(1000), ID: int64(1 + g.rng.IntN(20))}
	if g.chance(4) {
		request.ID = 0
	}
	if g.chance(20) {
		request.ID = pick(g, int64(-5), math.MaxInt64, math.MinInt64)
	}
	if len(g.leases) >= leasesMost {
		return &call{method: leaseRevoke, request: &pb.LeaseRevokeRequest{ID: pick(g, g.leases...)}}
	}
	switch g.rng.IntN(12) {
	case 0:
		request.TTL = pick(g, int64(ttlLongest+1), math.MaxInt64)
	case 1:
		request.TTL = ttlLongest
	case 2:
		// Such a TTL is raised to the minimum. The lease must be removed before it expires.
		request.TTL = pick(g, int64(0), 1, -1, math.MinInt64)
		if request.ID == 0 {
			request.ID = 77
		}
		g.next = append(g.next, g.at(leaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: request.ID}),
			g.at(leaseRevoke, &pb.LeaseRevokeRequest{ID: request.ID}))
	}
	return &call{method: leaseGrant, request: request}
}

func (g *generator) alarmCall() *call {
	if g.alarmFor > 0 || g.chance(4) {
		return g.alarmChange(pb.AlarmRequest_DEACTIVATE, pick(g, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT, pb.AlarmType_NONE))
	}
	return g.alarmChange(pb.AlarmRequest_ACTIVATE, pick(g, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT))
}

// alarmChange raises or disarms an alarm. An alarm belongs to a member, and the reference has only one member. So the alarm
// always belongs to the same member, and goes through it.
func (g *generator) alarmChange(action pb.AlarmRequest_AlarmAction, kind pb.AlarmType) *call {
	request := &pb.AlarmRequest{Action: action, MemberID: thisMember, Alarm: kind}
	return &call{method: alarm, request: request, gateway: g.chance(8)}
}

// unusedURL is a URL that no member ever has, and on which nothing listens.
const unusedURL = "http://127.0.0.1:3"

var malformedURLs = []string{"", "127.0.0.1:3", "http://127.0.0.1", "http://127.0.0.1:3/path", "http://127.0.0.1:3/", "ftp://127.0.0.1:3",
	"http://127.0.0.1:port", "http://"}

// learnerComesAndGoes adds a learner that never starts, and removes it. In between, the learner is changed, and some changes are
// rejected. A voting member can't be added, because the reference has one member and would lose its quorum. Each learner has its
// own URLs (difference 'ids of new members').
func (g *generator) learnerComesAndGoes() []*call {
	g.learners++
	urls := []string{fmt.Sprintf("http://127.1.%d.%d:1", g.learners/256, g.learners%256), "http://127.0.0.1:2"}
	atFirst := pick(g, urls[:1], urls, []string{urls[1], urls[0]}, []string{" " + urls[0] + "\n"})
	calls := []*call{g.memberCall(memberAdd, &pb.MemberAddRequest{PeerURLs: atFirst, IsLearner: true})}
	for range 4 + g.rng.IntN(12) {
		calls = append(calls, g.besideLearner(urls))
	}
	calls = append(calls, g.memberCall(memberRemove, &pb.MemberRemoveRequest{ID: newMember}))
	for range g.rng.IntN(3) {
		calls = append(calls, g.ofNoMember())
	}
	return calls
}

func (g *generator) memberCall(m *method, request proto.Message) *call {
	return &call{method: m, request: request, node: g.rng.IntN(1 << 20), anyNode: true, gateway: g.chance(4)}
}

// besideLearner makes a call while there is a learner. The learner has the first of the URLs, and possibly the second.
func (g *generator) besideLearner(urls []string) *call {
	switch g.rng.IntN(8) {
	case 0:
		malformed := pick(g, nil, []string{pick(g, malformedURLs...)}, []string{unusedURL, pick(g, malformedURLs...)})
		return g.memberCall(memberAdd, &pb.MemberAddRequest{PeerURLs: malformed, IsLearner: g.chance(2)})
	case 1:
		return g.memberCall(memberAdd, &pb.MemberAddRequest{PeerURLs: []string{unusedURL, urls[0]}, IsLearner: g.chance(2)})
	case 2:
		return g.memberCall(memberAdd, &pb.MemberAddRequest{PeerURLs: []string{unusedURL}, IsLearner: true}) // more learners than allowed
	case 3:
		return g.memberCall(memberUpdate, &pb.MemberUpdateRequest{ID: newMember, PeerURLs: urls[:1+g.rng.IntN(2)]})
	case 4:
		return g.memberCall(memberUpdate, &pb.MemberUpdateRequest{ID: thisMember, PeerURLs: urls[:1]})
	case 5:
		return g.memberCall(memberPromote, &pb.MemberPromoteRequest{ID: pick[uint64](g, newMember, thisMember)})
	case 6:
		return g.ofNoMember()
	default:
		linearizable := g.chance(2)
		c := g.memberCall(memberList, &pb.MemberListRequest{Linearizable: linearizable})
		c.anyNode = linearizable
		return c
	}
}

// ofNoMember creates a call that names no existing member, so it is also valid without a learner.
func (g *generator) ofNoMember() *call {
	id := pick[uint64](g, 0, 12345)
	switch g.rng.IntN(4) {
	case 0:
		return g.memberCall(memberUpdate, &pb.MemberUpdateRequest{ID: id, PeerURLs: []string{unusedURL}})
	case 1:
		return g.memberCall(memberPromote, &pb.MemberPromoteRequest{ID: id})
	case 2:
		return g.memberCall(memberRemove, &pb.MemberRemoveRequest{ID: id})
	default:
		return g.memberCall(memberList, &pb.MemberListRequest{Linearizable: true})
	}
}

// coordination creates a lock or election call that never blocks, because each call uses a new name. So the client is never queued
// already; in that case Coracle would create a revision, but etcd wouldn't.
func (g *generator) coordination() *call {
	lease := pick(g, int64(999), 998)
	for _, own := range g.leases {
		if g.ownIDs[own] && !g.chance(3) {
			lease = own
			break
		}
	}
	name := fmt.Appendf(nil, "of %d at %d", lease, g.revision)
	switch g.rng.IntN(7) {
	case 0:
		return &call{method: lock, request: &v3lockpb.LockRequest{Name: name, Lease: lease}}
	case 1:
		key := g.key()
		if len(g.locks) > 0 {
			key = pick(g, g.locks...)
		}
		return &call{method: unlock, request: &v3lockpb.UnlockRequest{Key: key}}
	case 2:
		return &call{method: campaign, request: &v3electionpb.CampaignRequest{Name: name, Lease: lease, Value: g.value()}}
	case 3:
		return &call{method: proclaim, request: &v3electionpb.ProclaimRequest{Leader: g.leaderKey(), Value: g.value()}}
	case 4:
		return &call{method: resign, request: &v3electionpb.ResignRequest{Leader: g.leaderKey()}}
	default:
		if len(g.leaders) > 0 && !g.chance(20) {
			name = pick(g, g.leaders...).Name
		}
		return &call{method: leader, request: &v3electionpb.LeaderRequest{Name: name}}
	}
}

func (g *generator) leaderKey() *v3electionpb.LeaderKey {
	if len(g.leaders) == 0 || g.chance(20) {
		return pick(g, nil, &v3electionpb.LeaderKey{Name: []byte("of 999"), Key: []byte("of 999/3e7"), Rev: g.revision, Lease: 999})
	}
	return pick(g, g.leaders...)
}

// learn extracts what later requests need from the reference's response.
func (g *generator) learn(c *call, a outcome) {
	if a.message == nil {
		return
	}
	if c.method.writes && !serializable(c) {
		g.node = c.node
	}
	if g.users != nil {
		g.users.learn(c)
	}
	if field := a.message.ProtoReflect().Descriptor().Fields().ByName("header"); field != nil {
		if header, ok := a.message.ProtoReflect().Get(field).Message().Interface().(*pb.ResponseHeader); ok {
			g.revision = max(g.revision, header.GetRevision())
		}
	}
	switch request := c.request.(type) {
	case *pb.CompactionRequest:
		g.compacted = request.Revision
		g.compactions[request.Revision] = true
	case *pb.AlarmRequest:
		switch {
		case request.Action == pb.AlarmRequest_ACTIVATE:
			g.alarmFor, g.alarm = 2+g.rng.IntN(alarmSteps), request.Alarm
			g.next = append(g.next, g.at(alarm, &pb.AlarmRequest{}), g.at(status, &pb.StatusRequest{}))
		case request.Action == pb.AlarmRequest_DEACTIVATE && request.Alarm == g.alarm:
			g.alarmFor, g.alarm = 0, pb.AlarmType_NONE
		}
	case *pb.LeaseGrantRequest:
		id := a.message.(*pb.LeaseGrantResponse).ID
		g.leases = append(g.leases, id)
		g.ownIDs[id] = request.ID != 0
	case *pb.LeaseRevokeRequest:
		g.leases = slices.DeleteFunc(g.leases, func(id int64) bool { return id == request.ID })
	}
	switch message := a.message.(type) {
	case *v3lockpb.LockResponse:
		g.locks = append(g.locks, message.Key)
		g.locks = g.locks[max(0, len(g.locks)-8):]
	case *v3electionpb.CampaignResponse:
		g.leaders = append(g.leaders, message.Leader)
		g.leaders = g.leaders[max(0, len(g.leaders)-8):]
	}
}
