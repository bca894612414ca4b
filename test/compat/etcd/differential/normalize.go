package differential

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// thisMember stands for the id of the member that gets the request, in the requests of a sequence and in responses.
const thisMember = 1

// newMember stands for the id of the latest new member.
const newMember = 2

// stableSortMost is the largest number of keys for which etcd's sort keeps the order of equal ones. Above it, their order is
// random (docs/reference/etcd.md, 'Order of ties').
const stableSortMost = 12

// Go's protobuf writes one or two spaces between fields, which depends on the build.
var alarmOfMember = regexp.MustCompile(`memberID:\d+ +`)

// normalizeMessage removes from a response what may differ between two equal servers. All removed values are checked.
func (target *target) normalizeMessage(c *call, message proto.Message) {
	switch message := message.(type) {
	case *pb.RangeResponse:
		if request, ok := c.request.(*pb.RangeRequest); ok {
			forgetLeases(request, message)
			orderEquals(request, message)
		}
	case *pb.TxnResponse:
		orderEqualsOfTxn(c.request.(*pb.TxnRequest), message)
	case *pb.LeaseTimeToLiveResponse:
		if message.TTL > message.GrantedTTL || message.TTL < -1 {
			target.broke("LeaseTimeToLive: %d s are left of %d", message.TTL, message.GrantedTTL)
		}
		message.TTL = min(message.TTL, 0)
		slices.SortFunc(message.Keys, bytes.Compare)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(message.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	case *pb.AlarmResponse:
		for _, alarm := range message.Alarms {
			target.checkMember(&alarm.MemberID, "Alarm")
		}
	case *pb.AuthenticateResponse:
		target.keep(c.keeps, message)
	case *pb.AuthRoleGetResponse:
		slices.SortFunc(message.Perm, func(a, b *authpb.Permission) int { // sorted, because the order isn't compared
			return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.RangeEnd, b.RangeEnd))
		})
	case *pb.HashKVResponse:
		message.Hash = 0
	case *pb.HashResponse:
		message.Hash = 0
	case *pb.StatusResponse:
		target.normalizeStatus(message)
	case *pb.MemberAddResponse:
		target.learnMember(message)
		message.Members = target.normalizeMembers(message.Members)
	case *pb.MemberUpdateResponse:
		message.Members = target.normalizeMembers(message.Members)
	case *pb.MemberPromoteResponse:
		message.Members = target.normalizeMembers(message.Members)
	case *pb.MemberRemoveResponse:
		message.Members = target.normalizeMembers(message.Members)
	case *pb.MemberListResponse:
		message.Members = target.normalizeMembers(message.Members)
	}
}

func (target *target) checkMember(id *uint64, where string) {
	target.lock.Lock()
	defer target.lock.Unlock()
	for _, known := range target.memberIDs {
		if *id == known {
			*id = thisMember
			return
		}
	}
	if *id != 0 {
		target.broken = append(target.broken, target.name+": "+where+": names a member that isn't one")
	}
}

func (target *target) normalizeStatus(status *pb.StatusResponse) {
	if !strings.HasPrefix(status.Version, "3.7.") {
		target.broke("Status: version is %q", status.Version)
	}
	if status.DbSize <= 0 || status.DbSizeInUse <= 0 || status.DbSizeInUse > status.DbSize || status.DbSizeQuota <= 0 {
		target.broke("Status: impossible sizes: %s", show(status))
	}
	if status.Leader == 0 || status.RaftTerm == 0 || status.RaftIndex == 0 || status.RaftAppliedIndex == 0 ||
		status.RaftAppliedIndex > status.RaftIndex {
		target.broke("Status: impossible leader, term or index: %s", show(status))
	}
	status.Version, status.DbSize, status.DbSizeInUse, status.DbSizeQuota = "", 0, 0, 0
	status.Leader, status.RaftTerm, status.RaftIndex, status.RaftAppliedIndex = 0, 0, 0, 0
	for i, text := range status.Errors {
		status.Errors[i] = alarmOfMember.ReplaceAllString(text, "memberID:1 ")
	}
	slices.Sort(status.Errors)
}

func (target *target) learnMember(response *pb.MemberAddResponse) {
	target.lock.Lock()
	defer target.lock.Unlock()
	if id := response.Member.GetID(); id == 0 || id == target.added || slices.Contains(slices.Collect(maps.Values(target.memberIDs)), id) {
		target.broken = append(target.broken, fmt.Sprintf("%s: MemberAdd: no new id: %s", target.name, show(response)))
		return
	}
	target.added = response.Member.ID
	response.Member.ID = newMember
}

// normalizeMembers removes all members except the latest new one, because clusters of one and of three members may be compared.
func (target *target) normalizeMembers(list []*pb.Member) (added []*pb.Member) {
	target.lock.Lock()
	defer target.lock.Unlock()
	broke := func(format string, arguments ...any) {
		target.broken = append(target.broken, target.name+": the list of members: "+fmt.Sprintf(format, arguments...))
	}
	ids, names := map[uint64]bool{}, map[string]bool{}
	for _, member := range list {
		if member.ID == target.added {
			member.ID = newMember
			added = append(added, member)
			continue
		}
		if member.ID == 0 || member.Name == "" || len(member.PeerURLs) == 0 || len(member.ClientURLs) == 0 || member.IsLearner {
			broke("incomplete: %s", show(member))
		}
		for _, address := range append(slices.Clone(member.PeerURLs), member.ClientURLs...) {
			if !strings.HasPrefix(address, "http://") {
				broke("%q is no address", address)
			}
		}
		ids[member.ID], names[member.Name] = true, true
	}
	if len(ids) < len(target.endpoints) || len(names) != len(ids) || len(list) != len(ids)+len(added) {
		broke("not %d members or more, each once: %v", len(target.endpoints), list)
	}
	for _, id := range target.memberIDs {
		if !ids[id] {
			broke("the responding member isn't in it")
		}
	}
	return added
}

func sortedBy(request *pb.RangeRequest) func(a, b *mvccpb.KeyValue) int {
	switch request.SortTarget {
	case pb.RangeRequest_VERSION:
		return func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.Version, b.Version) }
	case pb.RangeRequest_CREATE:
		return func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) }
	case pb.RangeRequest_MOD:
		return func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) }
	case pb.RangeRequest_VALUE:
		return func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Value, b.Value) }
	}
	return nil
}

// forgetLeases is only for ranges without values, where etcd 3.7 leaves out the leases in most cases (docs/reference/etcd.md, 'Leases
// of keys without values').
func forgetLeases(request *pb.RangeRequest, response *pb.RangeResponse) {
	if !request.KeysOnly {
		return
	}
	for _, pair := range response.GetKvs() {
		pair.Lease = 0
	}
}

// orderEquals gives equal keys a fixed order, because etcd's order of them is random.
func orderEquals(request *pb.RangeRequest, response *pb.RangeResponse) {
	compare := sortedBy(request)
	if response == nil || response.Count <= stableSortMost || compare == nil {
		return
	}
	if request.SortTarget == pb.RangeRequest_VALUE && request.KeysOnly {
		// The keys were sorted by values, which were then left out. So equal keys can't be recognized.
		compare = func(a, b *mvccpb.KeyValue) int { return 0 }
	}
	for start := 0; start < len(response.Kvs); {
		end := start + 1
		for end < len(response.Kvs) && compare(response.Kvs[start], response.Kvs[end]) == 0 {
			end++
		}
		if end == len(response.Kvs) && response.More {
			// If the limit has dropped some of the equal keys, the remaining ones are random too.
			for i := start; i < end; i++ {
				response.Kvs[i] = &mvccpb.KeyValue{}
			}
			return
		}
		slices.SortFunc(response.Kvs[start:end], func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
		start = end
	}
}

func orderEqualsOfTxn(request *pb.TxnRequest, response *pb.TxnResponse) {
	branch := request.GetFailure()
	if response.GetSucceeded() {
		branch = request.GetSuccess()
	}
	for i, op := range branch {
		if i >= len(response.GetResponses()) {
			return
		}
		switch op := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			forgetLeases(op.RequestRange, response.Responses[i].GetResponseRange())
			orderEquals(op.RequestRange, response.Responses[i].GetResponseRange())
		case *pb.RequestOp_RequestTxn:
			orderEqualsOfTxn(op.RequestTxn, response.Responses[i].GetResponseTxn())
		}
	}
}
