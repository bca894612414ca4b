package differential

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

// TestUsers compares the permissions of users and roles. The variables are those of TestDifferential, and
//
//	CORACLE_ETCD_AUTH_TOKEN  the --auth-token of the cluster to compare; simple tokens by default
func TestUsers(t *testing.T) {
	tokens := os.Getenv("CORACLE_ETCD_AUTH_TOKEN")
	expiring := tokens != ""
	etcd, other := targets(t, func(config *embed.Config) {
		if expiring {
			config.AuthToken = tokens
		}
	})
	count := int(number(t, "CORACLE_ETCD_OPERATIONS", 8_000))
	seed := number(t, "CORACLE_ETCD_SEED", uint64(time.Now().UnixNano()))
	s := newSequence(t, seed, etcd, other)
	s.awaitReady()
	s.agree("the start (the cluster to compare must be new)")
	s.part(t, "enabling", s.enabling)
	s.part(t, "who-may-what", s.whoMayWhat)
	s.part(t, "unions", s.unions)
	s.part(t, "tokens", func(t *testing.T) { s.tokens(expiring) })
	s.part(t, "sequence", func(t *testing.T) {
		t.Logf("CORACLE_ETCD_SEED=%d CORACLE_ETCD_OPERATIONS=%d", seed, count)
		s.generator.addUsers(expiring)
		started := time.Now()
		s.run(count)
		s.unalarm()
		s.endWatches()
		s.endUsers()
		t.Logf("%d operations in %.1f s, revision %d", s.step, time.Since(started).Seconds(), s.generator.revision)
	})
	met := userRules
	if expiring {
		met = append(met, rule{"old tokens", []string{"Put: " + oldRevision, "Range: " + oldRevision, "Txn: " + oldRevision}})
	}
	if untested := s.reached.untested(met); !s.lost && len(untested) > 0 {
		t.Errorf("seed %d, %d operations: less was tested than should be:\n%s", seed, count, strings.Join(untested, "\n"))
	}
	if !s.lost {
		t.Run("in-flight", s.inFlight)
	}
	t.Logf("reached:\n%s", s.reached)
}

func (s *sequence) ask(m *method, request proto.Message) { s.one(&call{method: m, request: request}) }

func (s *sequence) grant(role string, kind authpb.Permission_Type, key, end string) {
	s.ask(roleGrant, &pb.AuthRoleGrantPermissionRequest{Name: role,
		Perm: &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)}})
}

// addUser creates a user, who gets the role if one is given.
func (s *sequence) addUser(name, role string) {
	s.ask(userAdd, &pb.AuthUserAddRequest{Name: name, Password: "secret of " + name})
	if role != "" {
		s.ask(userGrantRole, &pb.AuthUserGrantRoleRequest{User: name, Role: role})
	}
}

// logInAs gets a token that stays valid at least until users or roles change.
func (s *sequence) logInAs(user, keeps string) {
	s.logInWith(user, "secret of "+user, keeps)
}

func (s *sequence) logInWith(user, password, keeps string) {
	request := &pb.AuthenticateRequest{Name: user, Password: password}
	s.one(&call{method: authenticate, request: request, keeps: keeps})
}

// enabling compares the responses of each call without and with authentication, up to the removal of root's role,
// which is rejected.
func (s *sequence) enabling(t *testing.T) {
	add := func(name, password string) { s.ask(userAdd, &pb.AuthUserAddRequest{Name: name, Password: password}) }
	give := func(user, role string) { s.ask(userGrantRole, &pb.AuthUserGrantRoleRequest{User: user, Role: role}) }
	s.ask(authStatus, &pb.AuthStatusRequest{})
	s.ask(authenticate, &pb.AuthenticateRequest{Name: "root", Password: rootPassword})
	s.ask(authDisable, &pb.AuthDisableRequest{})
	s.ask(authEnable, &pb.AuthEnableRequest{})
	add("", "secret")
	add("root", "secret")
	add("root", "secret")
	s.ask(authEnable, &pb.AuthEnableRequest{})
	give("root", "unknown")
	give("unknown", "root")
	give("root", "root") // the role needn't exist
	give("root", "root")
	s.ask(authStatus, &pb.AuthStatusRequest{})
	s.ask(userGet, &pb.AuthUserGetRequest{Name: "root"})
	s.ask(userRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: "root", Role: "root"})
	s.ask(userRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: "root", Role: "root"})
	s.ask(userRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: "unknown", Role: "root"})
	s.ask(userDelete, &pb.AuthUserDeleteRequest{Name: "root"})
	s.ask(userDelete, &pb.AuthUserDeleteRequest{Name: "root"})
	s.ask(changePassword, &pb.AuthUserChangePasswordRequest{Name: "root", Password: "secret"})

	// Passwords have a maximum length, and may be missing.
	add("long", strings.Repeat("l", 72))
	add("longer", strings.Repeat("l", 73))
	s.ask(changePassword, &pb.AuthUserChangePasswordRequest{Name: "long", Password: strings.Repeat("l", 73)})
	add("empty", "")
	add("emptied", "secret")
	s.ask(changePassword, &pb.AuthUserChangePasswordRequest{Name: "emptied"})
	certified := &authpb.UserAddOptions{NoPassword: true}
	s.ask(userAdd, &pb.AuthUserAddRequest{Name: "certified", Options: certified})
	s.ask(userAdd, &pb.AuthUserAddRequest{Name: "both", Password: "secret", Options: certified})
	s.ask(changePassword, &pb.AuthUserChangePasswordRequest{Name: "certified", Password: "secret"})

	s.ask(roleAdd, &pb.AuthRoleAddRequest{})
	for range 2 {
		s.ask(roleAdd, &pb.AuthRoleAddRequest{Name: "one"})
	}
	s.ask(roleGrant, &pb.AuthRoleGrantPermissionRequest{Name: "one"})
	for _, keys := range [][2]string{{"", ""}, {"", "\x00"}, {"b", "a"}, {"b", "b"}, {"b", ""}, {"b", "c"},
		{"b", "\x00"}, {"\x00", "\x00"}, {"\x00", ""}} {
		s.grant("one", authpb.READ, keys[0], keys[1])
		s.grant("unknown", authpb.READ, keys[0], keys[1])
		s.ask(roleGet, &pb.AuthRoleGetRequest{Role: "one"})
	}
	s.grant("one", authpb.WRITE, "k", "")
	s.grant("one", authpb.READ, "k", "")
	s.ask(roleRevoke, &pb.AuthRoleRevokePermissionRequest{Role: "one", Key: []byte("k"), RangeEnd: []byte("l")})
	s.ask(roleRevoke, &pb.AuthRoleRevokePermissionRequest{Role: "one", Key: []byte("k")})
	s.ask(roleRevoke, &pb.AuthRoleRevokePermissionRequest{Role: "unknown", Key: []byte("k")})
	s.ask(roleRevoke, &pb.AuthRoleRevokePermissionRequest{Role: "one"})
	s.ask(roleGet, &pb.AuthRoleGetRequest{Role: "one"})
	s.ask(roleGet, &pb.AuthRoleGetRequest{Role: "root"})
	s.ask(roleAdd, &pb.AuthRoleAddRequest{Name: "root"})
	s.grant("root", authpb.READ, "k", "")
	s.ask(roleGet, &pb.AuthRoleGetRequest{Role: "root"})
	give("long", "one")
	s.ask(roleDelete, &pb.AuthRoleDeleteRequest{Role: "one"})
	s.ask(roleDelete, &pb.AuthRoleDeleteRequest{Role: "one"})
	s.ask(userGet, &pb.AuthUserGetRequest{Name: "long"})
	s.ask(userGet, &pb.AuthUserGetRequest{Name: "unknown"})
	s.ask(userList, &pb.AuthUserListRequest{})
	s.ask(roleList, &pb.AuthRoleListRequest{})

	add("root", rootPassword)
	give("root", "root")
	s.ask(authEnable, &pb.AuthEnableRequest{})
	s.logIn()
	s.ask(authEnable, &pb.AuthEnableRequest{})
	s.ask(authStatus, &pb.AuthStatusRequest{})
	s.ask(userDelete, &pb.AuthUserDeleteRequest{Name: "root"})
	s.ask(userRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: "root", Role: "root"})
	s.ask(roleDelete, &pb.AuthRoleDeleteRequest{Role: "root"})
	for _, name := range []string{"long", "empty", "emptied", "certified", "both", "unknown", ""} {
		for _, password := range []string{"", "secret", strings.Repeat("l", 72), strings.Repeat("l", 73)} {
			s.logInWith(name, password, name+"'s")
		}
	}
}

// whoMayWhat calls every method as every user.
func (s *sequence) whoMayWhat(t *testing.T) {
	users := []string{"reader", "writer", "both", "guest"}
	for i, kind := range []authpb.Permission_Type{authpb.READ, authpb.WRITE, authpb.READWRITE} {
		s.ask(roleAdd, &pb.AuthRoleAddRequest{Name: users[i]})
		s.grant(users[i], kind, "a", "c")
		s.addUser(users[i], users[i])
	}
	s.addUser("guest", "")
	s.addUser("other", "")
	s.logIn()
	s.put("a", "1")
	s.put("z", "1")
	const free, foreign, own = 611, 612, 613
	grantLeases := func() {
		for _, lease := range []int64{free, foreign, own} {
			s.ask(leaseGrant, &pb.LeaseGrantRequest{ID: lease, TTL: 1000})
		}
		s.ask(put, &pb.PutRequest{Key: []byte("z"), Lease: foreign})
		s.ask(put, &pb.PutRequest{Key: []byte("a/of the lease"), Lease: own})
	}
	for _, as := range append([]string{nobody, "forged", ""}, users...) {
		grantLeases()
		if slices.Contains(users, as) {
			s.logInAs(as, as)
		}
		s.watchAs(as)
		s.everyMethod(as, free, foreign, own)
		s.logIn() // root has changed users
		for _, lease := range []int64{free, foreign, own} {
			s.ask(leaseRevoke, &pb.LeaseRevokeRequest{ID: lease})
		}
	}
}

func putOp(request *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: request}}
}

func rangeOp(request *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: request}}
}

func deleteOp(request *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: request}}
}

func txnOp(request *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: request}}
}

// withFreshName gives a lock or an election a new name. If a client that is already queued repeats its request, only Coracle
// creates a revision (docs/reference/etcd.md).
func (s *sequence) withFreshName(request proto.Message) proto.Message {
	switch r := request.(type) {
	case *v3lockpb.LockRequest:
		return &v3lockpb.LockRequest{Name: fmt.Appendf(nil, "%s at %d", r.Name, s.step), Lease: r.Lease}
	case *v3electionpb.CampaignRequest:
		return &v3electionpb.CampaignRequest{Name: fmt.Appendf(nil, "%s at %d", r.Name, s.step), Lease: r.Lease}
	}
	return request
}

func (s *sequence) everyMethod(as string, free, foreign, own int64) {
	a, z, c := []byte("a"), []byte("z"), []byte("c")
	exists := func(key []byte) []*pb.Compare {
		return []*pb.Compare{{Key: key, Target: pb.Compare_VERSION, Result: pb.Compare_GREATER,
			TargetUnion: &pb.Compare_Version{}}}
	}
	readA, readZ := rangeOp(&pb.RangeRequest{Key: a}), rangeOp(&pb.RangeRequest{Key: z})
	putA, putZ := putOp(&pb.PutRequest{Key: a}), putOp(&pb.PutRequest{Key: z})
	ops := func(ops ...*pb.RequestOp) []*pb.RequestOp { return ops }
	place := fmt.Appendf(nil, "a/place of %s", as)
	throne := fmt.Appendf(nil, "a/throne of %s", as)
	for _, one := range []struct {
		method  *method
		request proto.Message
	}{
		{put, &pb.PutRequest{Key: a}},
		{put, &pb.PutRequest{Key: a, PrevKv: true}},
		{put, &pb.PutRequest{Key: a, IgnoreValue: true}},
		{put, &pb.PutRequest{Key: a, Lease: free}},
		{put, &pb.PutRequest{Key: a, Lease: own}},
		{put, &pb.PutRequest{Key: a, Lease: foreign}},
		{put, &pb.PutRequest{Key: a, Lease: 4711}},
		{put, &pb.PutRequest{Key: a, IgnoreLease: true}},
		{put, &pb.PutRequest{Key: z}},
		{put, &pb.PutRequest{Key: z, Lease: 4711}},
		{put, &pb.PutRequest{}},
		{rangeKeys, &pb.RangeRequest{Key: a}},
		{rangeKeys, &pb.RangeRequest{Key: a, Serializable: true}},
		{rangeKeys, &pb.RangeRequest{Key: a, RangeEnd: c, CountOnly: true}},
		{rangeKeys, &pb.RangeRequest{Key: a, RangeEnd: []byte("c\x00")}},
		{rangeKeys, &pb.RangeRequest{Key: a, RangeEnd: []byte{0}}},
		{rangeKeys, &pb.RangeRequest{Key: a, Revision: 1 << 40}},
		{rangeKeys, &pb.RangeRequest{Key: z, Revision: 1 << 40}},
		{rangeKeys, &pb.RangeRequest{Key: z, Serializable: true}},
		{rangeKeys, &pb.RangeRequest{}},
		{rangeStream, &pb.RangeRequest{Key: a, RangeEnd: c}},
		{rangeStream, &pb.RangeRequest{Key: a, RangeEnd: z}},
		{txn, &pb.TxnRequest{}},
		{txn, &pb.TxnRequest{Compare: exists(a), Success: ops(readA), Failure: ops(readA)}},
		{txn, &pb.TxnRequest{Compare: exists(z), Success: ops(readA), Failure: ops(readA)}},
		{txn, &pb.TxnRequest{Compare: exists(a), Success: ops(readZ), Failure: ops(readA)}},
		{txn, &pb.TxnRequest{Compare: exists(a), Success: ops(readA), Failure: ops(readZ)}},
		{txn, &pb.TxnRequest{Compare: exists(a), Success: ops(putA), Failure: ops(putZ)}},
		{txn, &pb.TxnRequest{Compare: exists(a), Success: ops(putA)}},
		{txn, &pb.TxnRequest{Success: ops(putA, readA)}},
		{txn, &pb.TxnRequest{Success: ops(txnOp(&pb.TxnRequest{Success: ops(putA),
			Failure: ops(txnOp(&pb.TxnRequest{Failure: ops(readZ)}))}))}},
		{txn, &pb.TxnRequest{Success: ops(txnOp(&pb.TxnRequest{Compare: exists(z), Success: ops(putA)}))}},
		{txn, &pb.TxnRequest{Success: ops(putOp(&pb.PutRequest{Key: a, PrevKv: true}))}},
		{txn, &pb.TxnRequest{Success: ops(putOp(&pb.PutRequest{Key: a, Lease: foreign}))}},
		{txn, &pb.TxnRequest{Success: ops(deleteOp(&pb.DeleteRangeRequest{Key: a, PrevKv: true}))}},
		{txn, &pb.TxnRequest{Success: ops(deleteOp(&pb.DeleteRangeRequest{Key: a}))}},
		{txn, &pb.TxnRequest{Success: ops(deleteOp(&pb.DeleteRangeRequest{Key: a, RangeEnd: z}))}},
		{put, &pb.PutRequest{Key: a}},
		{deleteRange, &pb.DeleteRangeRequest{Key: a, PrevKv: true}},
		{deleteRange, &pb.DeleteRangeRequest{Key: a}},
		{deleteRange, &pb.DeleteRangeRequest{Key: a, RangeEnd: z}},
		{deleteRange, &pb.DeleteRangeRequest{Key: []byte("y"), RangeEnd: z}},
		{compact, &pb.CompactionRequest{Revision: 1 << 40}},
		{leaseGrant, &pb.LeaseGrantRequest{ID: 614, TTL: 1000}},
		{leaseGrant, &pb.LeaseGrantRequest{ID: 614, TTL: 1000}},
		{leaseRevoke, &pb.LeaseRevokeRequest{ID: 614}},
		{leaseRevoke, &pb.LeaseRevokeRequest{ID: 4711}},
		{leaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: foreign}},
		{leaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: foreign, Keys: true}},
		{leaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: own, Keys: true}},
		{leaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: 4711, Keys: true}},
		{leaseKeepAlive, &pb.LeaseKeepAliveRequest{ID: foreign}},
		{leaseKeepAlive, &pb.LeaseKeepAliveRequest{ID: own}},
		{leaseKeepAlive, &pb.LeaseKeepAliveRequest{ID: free}},
		{leaseKeepAlive, &pb.LeaseKeepAliveRequest{ID: 4711}},
		{leaseLeases, &pb.LeaseLeasesRequest{}},
		{leaseRevoke, &pb.LeaseRevokeRequest{ID: own}},
		{leaseRevoke, &pb.LeaseRevokeRequest{ID: foreign}},
		{leaseLeases, &pb.LeaseLeasesRequest{}},
		{memberList, &pb.MemberListRequest{}},
		{memberList, &pb.MemberListRequest{Linearizable: true}},
		{memberAdd, &pb.MemberAddRequest{}},
		{memberUpdate, &pb.MemberUpdateRequest{ID: 12345, PeerURLs: []string{unusedURL}}},
		{memberPromote, &pb.MemberPromoteRequest{ID: 12345}},
		{memberRemove, &pb.MemberRemoveRequest{ID: 12345}},
		{alarm, &pb.AlarmRequest{}},
		{alarm, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE}},
		{status, &pb.StatusRequest{}},
		{hash, &pb.HashRequest{}},
		{hashKV, &pb.HashKVRequest{}},
		{defragment, &pb.DefragmentRequest{}},
		{downgrade, &pb.DowngradeRequest{Action: pb.DowngradeRequest_VALIDATE, Version: "3.x"}},
		{lock, &v3lockpb.LockRequest{Name: place, Lease: free}},
		{unlock, &v3lockpb.UnlockRequest{Key: fmt.Appendf(nil, "%s/%x", place, free)}},
		{lock, &v3lockpb.LockRequest{Name: []byte("z/place"), Lease: free}},
		{unlock, &v3lockpb.UnlockRequest{Key: fmt.Appendf(nil, "z/place/%x", free)}},
		{campaign, &v3electionpb.CampaignRequest{Name: throne, Lease: free}},
		{leader, &v3electionpb.LeaderRequest{Name: throne}},
		{leader, &v3electionpb.LeaderRequest{Name: []byte("z/throne")}},
		{authStatus, &pb.AuthStatusRequest{}},
		{userGet, &pb.AuthUserGetRequest{Name: "reader"}},
		{userGet, &pb.AuthUserGetRequest{Name: "unknown"}},
		{roleGet, &pb.AuthRoleGetRequest{Role: "reader"}},
		{roleGet, &pb.AuthRoleGetRequest{Role: "unknown"}},
		{userList, &pb.AuthUserListRequest{}},
		{roleList, &pb.AuthRoleListRequest{}},
		{userAdd, &pb.AuthUserAddRequest{Name: "new"}},
		{changePassword, &pb.AuthUserChangePasswordRequest{Name: "other", Password: "changed"}},
		{userGrantRole, &pb.AuthUserGrantRoleRequest{User: "other", Role: "reader"}},
		{userRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: "other", Role: "reader"}},
		{userDelete, &pb.AuthUserDeleteRequest{Name: "new"}},
		{roleAdd, &pb.AuthRoleAddRequest{Name: "new"}},
		{roleGrant, &pb.AuthRoleGrantPermissionRequest{Name: "new"}},
		{roleGrant, &pb.AuthRoleGrantPermissionRequest{Name: "new", Perm: &authpb.Permission{Key: a}}},
		{roleRevoke, &pb.AuthRoleRevokePermissionRequest{Role: "new", Key: a}},
		{roleDelete, &pb.AuthRoleDeleteRequest{Role: "new"}},
		{authEnable, &pb.AuthEnableRequest{}},
	} {
		s.one(&call{method: one.method, request: one.request, as: as})
		if one.method.path != "" && !one.method.stream {
			s.one(&call{method: one.method, request: s.withFreshName(one.request), as: as, gateway: true})
		}
	}
	if as != "" { // root would get a full snapshot, and only the leader can transfer the leadership
		for _, c := range []*call{
			{method: snapshot, request: &pb.SnapshotRequest{}, as: as},
			{method: moveLeader, request: &pb.MoveLeaderRequest{TargetID: 12345}, as: as},
			{method: authDisable, request: &pb.AuthDisableRequest{}, as: as},
		} {
			s.one(c)
		}
	}
}

// watchAs: a user who may read one key may not watch the open-ended range that starts at it.
func (s *sequence) watchAs(as string) {
	w := s.openWatches(0, as)
	ids := map[int64]bool{}
	for _, keys := range [][2]string{{"a", ""}, {"a", "c"}, {"a", "c\x00"}, {"a", "\x00"}, {"", ""},
		{"\x00", "\x00"}, {"z", ""}} {
		ids[s.create(w, &pb.WatchCreateRequest{Key: []byte(keys[0]), RangeEnd: []byte(keys[1])})] = true
	}
	expected, got := w.streams[0].takeTold(), w.streams[1].takeTold()
	for id := range ids {
		s.compareTold(0, id, expected[id], got[id])
	}
	w.both(func(stream *watchStream) { stream.cancel() })
	s.takeBroken("watches as " + as)
}

// unions tests ranges that only several permissions together cover. The permissions of all roles count.
func (s *sequence) unions(t *testing.T) {
	for _, role := range []string{"left", "right"} {
		s.ask(roleAdd, &pb.AuthRoleAddRequest{Name: role})
	}
	s.addUser("mosaic", "left")
	s.ask(userGrantRole, &pb.AuthUserGrantRoleRequest{User: "mosaic", Role: "right"})
	s.logIn()
	pieces := []struct{ role, key, end string }{
		{"left", "b", "d"}, {"right", "d", "f"}, {"left", "f", ""}, {"right", "f\x00", "g"}, {"left", "c", "e"},
		{"right", "a", "b"},
		{"left", "m", "\x00"}, {"right", "g", "m"}, {"left", "\x00", "a"}, {"right", "\x00", "\x00"},
	}
	ends := []string{"\x00", "a", "b", "c", "d", "e", "f", "f\x00", "g", "l", "m", "n", "\xff"}
	look := func() {
		s.logInAs("mosaic", "mosaic")
		for _, key := range ends {
			for _, end := range append([]string{""}, ends...) {
				// A range that ends at its first key or before it contains no keys that could be denied.
				if end != "" && end != "\x00" && end <= key {
					continue
				}
				s.one(&call{method: rangeKeys, as: "mosaic", request: &pb.RangeRequest{
					Key: []byte(key), RangeEnd: []byte(end), CountOnly: true, Serializable: true}})
			}
		}
	}
	for _, piece := range pieces {
		s.grant(piece.role, authpb.READ, piece.key, piece.end)
		s.logIn()
		look()
	}
	for _, piece := range pieces[5:] {
		s.ask(roleRevoke, &pb.AuthRoleRevokePermissionRequest{
			Role: piece.role, Key: []byte(piece.key), RangeEnd: []byte(piece.end)})
		s.logIn()
	}
	look()
}

// tokens compares how tokens are sent, and what makes them invalid.
func (s *sequence) tokens(expiring bool) {
	s.addUser("bearer", "both")
	s.logIn()
	s.logInAs("bearer", "bearer")
	for _, field := range []string{"token", "authorization", "Authorization", "Token", "other"} {
		for _, prefix := range []string{"", "Bearer "} { // for "bearer " see the difference 'the word Bearer'
			var outcomes [2]string
			for i, target := range []*target{s.reference, s.candidate} {
				ctx, cancel := context.WithTimeout(context.Background(), responseTimeout)
				ctx = metadata.AppendToOutgoingContext(ctx, field, prefix+target.token("bearer"))
				err := target.conns[0].Invoke(ctx, rangeKeys.name, &pb.RangeRequest{Key: []byte("a")}, new(pb.RangeResponse))
				outcomes[i] = grpcstatus.Code(err).String() + " " + grpcstatus.Convert(err).Message()
				cancel()
			}
			if outcomes[0] != outcomes[1] {
				s.differ("how a token is sent", fmt.Sprintf("  %s: %sTOKEN\n  %s\n  %s", field, prefix, outcomes[0], outcomes[1]))
			}
		}
	}
	gone := map[string]bool{}
	look := func() {
		for node := range s.candidate.conns {
			for _, as := range []string{"bearer", "bearer's second", "bearer's third"} {
				s.one(&call{method: rangeKeys, request: &pb.RangeRequest{Key: []byte("a")}, as: as, node: node})
				s.one(&call{method: put, request: &pb.PutRequest{Key: []byte("a")}, as: as, node: node})
				if !expiring || !gone[as] { // difference 'tokens of deleted users'
					s.one(&call{method: status, request: &pb.StatusRequest{}, as: as, node: node})
				}
			}
		}
	}
	after := func(m *method, request proto.Message) {
		s.ask(m, request)
		s.logIn()
		s.awaitAuth()
		look()
	}
	s.logInAs("bearer", "bearer's second")
	look()
	after(roleAdd, &pb.AuthRoleAddRequest{Name: "another"})
	gone["bearer"], gone["bearer's second"] = true, true
	after(changePassword, &pb.AuthUserChangePasswordRequest{Name: "bearer", Password: "secret of bearer"})
	s.logInAs("bearer", "bearer's third")
	look()
	gone["bearer's third"] = true
	after(userDelete, &pb.AuthUserDeleteRequest{Name: "bearer"})
	s.addUser("bearer", "both")
	s.logIn()
	look()
	s.ask(authDisable, &pb.AuthDisableRequest{})
	s.awaitAuth()
	look()
	after(authEnable, &pb.AuthEnableRequest{})
}

// inFlight: if a user loses a permission while its requests are in flight, each request either succeeds or is denied. After the
// revocation was acknowledged, no member may accept one. A real etcd may also deny requests that were in flight when users or roles
// changed (difference 'requests in flight while users change').
func (s *sequence) inFlight(t *testing.T) {
	const rounds = 20
	for _, target := range []*target{s.reference, s.candidate} {
		ask := func(m *method, request proto.Message) {
			if a := target.do(&call{method: m, request: request}); a.code != codes.OK {
				t.Fatalf("%s: %s: %s", target.name, m.name, a)
			}
		}
		put := func(key string, node int) outcome {
			return target.do(&call{method: put, request: &pb.PutRequest{Key: []byte(key)}, as: "runner", node: node})
		}
		root := &pb.AuthenticateRequest{Name: "root", Password: rootPassword}
		key, end := []byte("run/"), []byte("run0")
		ask(authenticate, root)
		ask(roleAdd, &pb.AuthRoleAddRequest{Name: "temporary"})
		ask(userAdd, &pb.AuthUserAddRequest{Name: "runner", Password: "secret"})
		ask(userGrantRole, &pb.AuthUserGrantRoleRequest{User: "runner", Role: "temporary"})
		for range rounds {
			ask(roleGrant, &pb.AuthRoleGrantPermissionRequest{Name: "temporary",
				Perm: &authpb.Permission{PermType: authpb.READWRITE, Key: key, RangeEnd: end}})
			ask(authenticate, root)
			target.do(&call{method: authenticate, keeps: "runner",
				request: &pb.AuthenticateRequest{Name: "runner", Password: "secret"}})
			var running sync.WaitGroup
			for node := range 3 {
				running.Go(func() {
					for i := range 8 {
						a := put(fmt.Sprintf("run/%d", i), node)
						outdated := a.text == "etcdserver: revision of auth store is old"
						if a.code != codes.OK && a.code != codes.PermissionDenied && !outdated {
							target.broke("a put while a right is lost: %s", a)
						}
					}
				})
			}
			ask(roleRevoke, &pb.AuthRoleRevokePermissionRequest{Role: "temporary", Key: key, RangeEnd: end})
			for node := range target.conns {
				if a := put("run/late", node); a.code == codes.OK {
					target.broke("a put at member %d after the right to it was lost", node)
				}
			}
			running.Wait()
		}
	}
	s.takeBroken("permissions that are lost in flight")
}
