package differential

import (
	"fmt"
	"slices"
)

// rule is an etcd behavior that is easy to get wrong, with the cases that a run must reach to test it.
type rule struct {
	says string
	met  []string
}

const (
	emptyKey      = "InvalidArgument: etcdserver: key is not provided"
	noKey         = "InvalidArgument: etcdserver: key not found"
	compacted     = "OutOfRange: etcdserver: mvcc: required revision has been compacted"
	future        = "OutOfRange: etcdserver: mvcc: required revision is a future revision"
	noLease       = "NotFound: etcdserver: requested lease not found"
	noSpace       = "ResourceExhausted: etcdserver: mvcc: database space exceeded"
	corrupt       = "DataLoss: etcdserver: corrupt cluster"
	badSort       = "InvalidArgument: etcdserver: invalid sort option"
	noMember      = "NotFound: etcdserver: member not found"
	takenURL      = "FailedPrecondition: etcdserver: Peer URLs already exists"
	badMemberURLs = "InvalidArgument: etcdserver: given member URLs are invalid"
	unknownAuth   = "FailedPrecondition: etcdserver: authentication is not enabled"
)

// rules are the rules that a long sequence must exercise.
var rules = []rule{
	{"what changes nothing leaves the revision alone", []string{
		"Txn: the revision stays", "DeleteRange: the revision stays", "LeaseRevoke: the revision stays"}},
	{"a range in a transaction sees its earlier writes", []string{"Txn: reads after a write of its own"}},
	{"compares, on missing keys and on ranges too", []string{
		"Txn: compare VERSION: true", "Txn: compare VERSION: false", "Txn: compare CREATE: true", "Txn: compare CREATE: false",
		"Txn: compare MOD: true", "Txn: compare MOD: false", "Txn: compare VALUE: true", "Txn: compare VALUE: false",
		"Txn: compare LEASE: true", "Txn: compare LEASE: false",
		"Txn: compare VERSION, of a range: true", "Txn: compare VERSION, of a range: false",
		"Txn: compare CREATE, of a range: true", "Txn: compare CREATE, of a range: false",
		"Txn: compare MOD, of a range: true", "Txn: compare MOD, of a range: false",
		"Txn: compare VALUE, of a range: true", "Txn: compare VALUE, of a range: false",
		"Txn: compare LEASE, of a range: true", "Txn: compare LEASE, of a range: false",
		"Txn: compare EQUAL: true", "Txn: compare EQUAL: false", "Txn: compare GREATER: true", "Txn: compare GREATER: false",
		"Txn: compare LESS: true", "Txn: compare LESS: false", "Txn: compare NOT_EQUAL: true", "Txn: compare NOT_EQUAL: false"}},
	{"transactions nest", []string{"Txn: depth 1, succeeded true", "Txn: depth 1, succeeded false",
		"Txn: depth 2, succeeded true", "Txn: depth 2, succeeded false", "Txn: an empty branch"}},
	{"128 operations, nested ones counted", []string{
		"Txn: InvalidArgument: etcdserver: too many operations in txn request", "Txn: more than 100 operations"}},
	{"a key is put once", []string{"Txn: InvalidArgument: etcdserver: duplicate key given in txn request"}},
	{"an operation with nothing in it, and checks that fail before any write", []string{"Txn: " + noKey, "Txn: " + noLease,
		"Txn: InvalidArgument: etcdserver: lease is provided", "Txn: InvalidArgument: etcdserver: value is provided"}},
	{"revisions in transactions", []string{"Txn: " + compacted, "Txn: " + future}},
	{"a plain range takes a negative revision as now", []string{"Range: a negative revision"}},
	{"an empty key", []string{"Range: " + emptyKey, "Put: " + emptyKey, "DeleteRange: " + emptyKey, "Txn: " + emptyKey,
		"RangeStream: " + emptyKey}},
	{"range_end", []string{"Range: every key from one on", "Range: empty"}},
	{"count, more and limit", []string{"Range: more", "Range: a limit that cuts nothing off",
		"Range: a limit that filters made needless", "Range: filtered", "Range: count_only"}},
	{"sorting", []string{"Range: " + badSort, "Txn: " + badSort, "RangeStream: " + badSort,
		"Range: sorted by KEY, NONE", "Range: sorted by KEY, ASCEND", "Range: sorted by KEY, DESCEND",
		"Range: sorted by VERSION, NONE", "Range: sorted by VERSION, ASCEND", "Range: sorted by VERSION, DESCEND",
		"Range: sorted by CREATE, NONE", "Range: sorted by CREATE, ASCEND", "Range: sorted by CREATE, DESCEND",
		"Range: sorted by MOD, NONE", "Range: sorted by MOD, ASCEND", "Range: sorted by MOD, DESCEND",
		"Range: sorted by VALUE, NONE", "Range: sorted by VALUE, ASCEND", "Range: sorted by VALUE, DESCEND"}},
	{"keys_only", []string{"Range: keys_only"}},
	{"old revisions", []string{"Range: an old revision", "Range: " + compacted, "Range: " + future,
		"RangeStream: " + compacted, "RangeStream: " + future}},
	{"streamed ranges", []string{"RangeStream: OK", "RangeStream: Unimplemented: RangeStream does not support custom sort orders",
		"RangeStream: Unimplemented: RangeStream does not support revision filters"}},
	{"compaction", []string{"Compact: OK", "Compact: physical", "Compact: at the current revision", "Compact: " + compacted,
		"Compact: " + future, "HashKV: OK", "HashKV: " + compacted, "HashKV: " + future}},
	{"a key deleted and put again", []string{"Range: a key that was recreated"}},
	{"ignore_value and ignore_lease", []string{"Put: ignore_value", "Put: ignore_lease", "Put: " + noKey,
		"Put: InvalidArgument: etcdserver: value is provided", "Put: InvalidArgument: etcdserver: lease is provided"}},
	{"leases of keys", []string{"Put: with a lease", "Put: leaves a lease", "Put: " + noLease, "Range: a key with a lease"}},
	{"previous values", []string{"Put: with a previous value", "Put: asked for a previous value, none there",
		"DeleteRange: several previous values", "DeleteRange: several keys", "DeleteRange: nothing"}},
	{"leases", []string{"LeaseGrant: the server chooses the id", "LeaseGrant: TTL raised to the least", "LeaseGrant: the longest TTL",
		"LeaseGrant: OutOfRange: etcdserver: too large lease TTL", "LeaseGrant: FailedPrecondition: etcdserver: lease already exists",
		"LeaseKeepAlive: no such lease", "LeaseTimeToLive: no such lease", "LeaseTimeToLive: several keys",
		"LeaseRevoke: deletes keys", "LeaseRevoke: " + noLease, "LeaseLeases: OK"}},
	{"alarms", []string{"Alarm: lists one", "Status: lists an alarm", "Put: " + noSpace, "Txn: " + noSpace, "LeaseGrant: " + noSpace,
		"Put: " + corrupt, "Txn: " + corrupt, "DeleteRange: " + corrupt}},
	{"watches", []string{"Watch: created true, cancelled false ", "Watch: starts in the past", "Watch: starts in the future",
		"Watch: starts at the compacted revision", "Watch: filtered", "Watch: created false, cancelled true compacted",
		"Watch: created true, cancelled true etcdserver: mvcc: required revision has been compacted",
		"Watch: created true, cancelled true mvcc: duplicate watch ID provided on the WatchStream",
		"Watch: created true, cancelled true mvcc: watcher range is empty",
		"Watch: cancelled by the client", "Watch: a cancel of an unknown id", "Watch: a stream ended by the client",
		"Watch: PUT, with a previous value true", "Watch: PUT, with a previous value false",
		"Watch: DELETE, with a previous value true", "Watch: DELETE, with a previous value false"}},
	{"locks and elections", []string{"Lock: OK", "Unlock: OK", "Campaign: OK", "Proclaim: OK", "Resign: OK", "Leader: OK",
		"Leader: Unknown: election: no leader", "Proclaim: Unknown: election: not leader",
		`Proclaim: Unknown: "leader" field must be provided`, `Resign: Unknown: "leader" field must be provided`}},
	{"what needs no data", []string{"AuthStatus: OK", "Authenticate: " + unknownAuth, "MemberList: OK", "Status: OK", "Hash: OK",
		"Check: OK", "Check: NotFound: unknown service",
		"Downgrade: InvalidArgument: etcdserver: wrong downgrade target version format",
		"Downgrade: InvalidArgument: etcdserver: invalid downgrade target version", "HashKV: compared between members"}},
	{"changes of members", []string{"MemberAdd: OK", "MemberAdd: " + badMemberURLs, "MemberAdd: " + takenURL,
		"MemberAdd: FailedPrecondition: etcdserver: too many learner members in cluster", "MemberUpdate: OK", "MemberUpdate: " + takenURL,
		"MemberUpdate: " + noMember, "MemberPromote: " + noMember,
		"MemberPromote: FailedPrecondition: etcdserver: can only promote a learner member",
		"MemberPromote: FailedPrecondition: etcdserver: can only promote a learner member which is in sync with leader",
		"MemberRemove: OK", "MemberRemove: " + noMember}},
	{"the gateway", []string{"gateway: HTTP 200", "gateway: HTTP 400", "gateway: HTTP 404", "gateway: HTTP 500",
		"gateway: /v3/kv/range", "gateway: /v3/kv/put", "gateway: /v3/kv/deleterange", "gateway: /v3/kv/txn", "gateway: /v3/kv/compaction",
		"gateway: /v3/lease/grant", "gateway: /v3/lease/revoke", "gateway: /v3/kv/lease/revoke", "gateway: /v3/lease/timetolive",
		"gateway: /v3/lease/leases", "gateway: /v3/lock/lock", "gateway: /v3/lock/unlock", "gateway: /v3/election/campaign",
		"gateway: /v3/election/proclaim", "gateway: /v3/election/leader", "gateway: /v3/election/resign",
		"gateway: /v3/cluster/member/list", "gateway: /v3/cluster/member/add", "gateway: /v3/cluster/member/update",
		"gateway: /v3/cluster/member/promote", "gateway: /v3/cluster/member/remove", "gateway: /v3/maintenance/status", "gateway: /v3/maintenance/alarm",
		"gateway: /v3/maintenance/hashkv"}},
}

// untested returns the cases that a run should have reached but didn't.
func (reached coverage) untested(rules []rule) (lines []string) {
	for _, rule := range rules {
		missing := slices.DeleteFunc(slices.Clone(rule.met), func(what string) bool { return reached[what] > 0 })
		for _, what := range missing {
			lines = append(lines, fmt.Sprintf("%s: never %q", rule.says, what))
		}
	}
	return lines
}

const (
	denied      = "PermissionDenied: etcdserver: permission denied"
	badToken    = "Unauthenticated: etcdserver: invalid auth token"
	noUserName  = "InvalidArgument: etcdserver: user name is empty"
	keepsRoot   = "InvalidArgument: etcdserver: invalid auth management"
	noUser      = "FailedPrecondition: etcdserver: user name not found"
	noRole      = "FailedPrecondition: etcdserver: role name not found"
	oldRevision = "InvalidArgument: etcdserver: revision of auth store is old"
)

// userRules are the rules that a sequence with users must exercise.
var userRules = []rule{
	{"enabling needs root", []string{"AuthEnable: FailedPrecondition: etcdserver: root user does not exist",
		"AuthEnable: FailedPrecondition: etcdserver: root user does not have root role", "AuthEnable: OK",
		"AuthDisable: OK", "UserDelete: " + keepsRoot, "UserRevokeRole: " + keepsRoot, "RoleDelete: " + keepsRoot}},
	{"users", []string{"UserAdd: FailedPrecondition: etcdserver: user name already exists",
		"UserAdd: " + noUserName, "UserDelete: " + noUser, "UserChangePassword: " + noUser,
		"UserGrantRole: " + noUser, "UserGrantRole: " + noRole, "UserGet: " + noUser, "UserRevokeRole: " + noUser,
		"UserRevokeRole: FailedPrecondition: etcdserver: role is not granted to the user", "UserList: OK"}},
	{"roles", []string{"RoleAdd: FailedPrecondition: etcdserver: role name already exists",
		"RoleAdd: InvalidArgument: etcdserver: role name is empty", "RoleDelete: " + noRole, "RoleGet: " + noRole,
		"RoleGrantPermission: " + noRole, "RoleGrantPermission: " + keepsRoot,
		"RoleGrantPermission: InvalidArgument: etcdserver: permission not given",
		"RoleRevokePermission: FailedPrecondition: etcdserver: permission is not granted to the role",
		"RoleList: OK"}},
	{"passwords and tokens", []string{"Authenticate: " + unknownAuth, "Authenticate: OK",
		"Authenticate: InvalidArgument: etcdserver: authentication failed, invalid user ID or password",
		"Put: " + badToken, "Range: " + badToken, "Status: " + badToken, "UserAdd: " + badToken}},
	{"nobody may do anything", []string{"Put: " + noUserName, "Range: " + noUserName,
		"RangeStream: " + noUserName, "DeleteRange: " + noUserName, "Txn: " + noUserName, "Compact: " + noUserName,
		"LeaseGrant: " + noUserName, "LeaseLeases: " + noUserName, "Status: " + noUserName,
		"UserAdd: " + noUserName}},
	{"permissions", []string{"Put: " + denied, "Range: " + denied, "RangeStream: " + denied, "DeleteRange: " + denied,
		"Txn: " + denied, "Compact: " + denied, "LeaseRevoke: " + denied, "LeaseTimeToLive: " + denied,
		"LeaseKeepAlive: " + denied, "LeaseLeases: " + denied, "Alarm: " + denied, "Hash: " + denied,
		"HashKV: " + denied, "Defragment: " + denied, "Snapshot: " + denied, "MoveLeader: " + denied,
		"MemberRemove: " + denied, "UserList: " + denied, "RoleGet: " + denied, "UserGet: " + denied}},
	{"watches", []string{
		"Watch: created true, cancelled true rpc error: code = PermissionDenied desc = etcdserver: permission denied",
		"Watch: created true, cancelled true rpc error: code = InvalidArgument desc = etcdserver: user name is empty",
		"Watch: created true, cancelled true rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"}},
}
