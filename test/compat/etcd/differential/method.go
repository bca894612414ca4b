// Package differential drives a real etcd and another server with the same random requests and compares every response.
package differential

import (
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/health/grpc_health_v1"
)

// method describes a call: its name in gRPC and its path in the JSON gateway ("" if there is none).
type method struct {
	name    string
	path    string
	outcome func() proto.Message
	// stream: the server responds with a stream, whose chunks are joined into one message.
	stream bool
	// writes: no other call may run at the same time.
	writes bool
	// changesAuth: the call changes users, roles or permissions.
	changesAuth bool
}

func unary[M any, P interface {
	*M
	proto.Message
}](name, path string, writes bool) *method {
	return &method{name: name, path: path, writes: writes, outcome: func() proto.Message { return P(new(M)) }}
}

// authChange returns a mutating method of the Auth service.
func authChange[M any, P interface {
	*M
	proto.Message
}](name, path string) *method {
	m := unary[M, P]("/etcdserverpb.Auth/"+name, "/v3/auth/"+path, true)
	m.changesAuth = true
	return m
}

var (
	rangeKeys   = unary[pb.RangeResponse]("/etcdserverpb.KV/Range", "/v3/kv/range", false)
	rangeStream = &method{name: "/etcdserverpb.KV/RangeStream", stream: true,
		outcome: func() proto.Message { return new(pb.RangeStreamResponse) }}
	put         = unary[pb.PutResponse]("/etcdserverpb.KV/Put", "/v3/kv/put", true)
	deleteRange = unary[pb.DeleteRangeResponse]("/etcdserverpb.KV/DeleteRange", "/v3/kv/deleterange", true)
	txn         = unary[pb.TxnResponse]("/etcdserverpb.KV/Txn", "/v3/kv/txn", true)
	compact     = unary[pb.CompactionResponse]("/etcdserverpb.KV/Compact", "/v3/kv/compaction", true)

	leaseGrant      = unary[pb.LeaseGrantResponse]("/etcdserverpb.Lease/LeaseGrant", "/v3/lease/grant", true)
	leaseRevoke     = unary[pb.LeaseRevokeResponse]("/etcdserverpb.Lease/LeaseRevoke", "/v3/lease/revoke", true)
	leaseRevokeOld  = unary[pb.LeaseRevokeResponse]("/etcdserverpb.Lease/LeaseRevoke", "/v3/kv/lease/revoke", true)
	leaseTimeToLive = unary[pb.LeaseTimeToLiveResponse]("/etcdserverpb.Lease/LeaseTimeToLive", "/v3/lease/timetolive", false)
	leaseLeases     = unary[pb.LeaseLeasesResponse]("/etcdserverpb.Lease/LeaseLeases", "/v3/lease/leases", false)
	leaseKeepAlive  = &method{name: "/etcdserverpb.Lease/LeaseKeepAlive", path: "/v3/lease/keepalive", stream: true, writes: true,
		outcome: func() proto.Message { return new(pb.LeaseKeepAliveResponse) }}

	memberList    = unary[pb.MemberListResponse]("/etcdserverpb.Cluster/MemberList", "/v3/cluster/member/list", false)
	memberAdd     = unary[pb.MemberAddResponse]("/etcdserverpb.Cluster/MemberAdd", "/v3/cluster/member/add", true)
	memberUpdate  = unary[pb.MemberUpdateResponse]("/etcdserverpb.Cluster/MemberUpdate", "/v3/cluster/member/update", true)
	memberPromote = unary[pb.MemberPromoteResponse]("/etcdserverpb.Cluster/MemberPromote", "/v3/cluster/member/promote", true)
	memberRemove  = unary[pb.MemberRemoveResponse]("/etcdserverpb.Cluster/MemberRemove", "/v3/cluster/member/remove", true)

	alarm      = unary[pb.AlarmResponse]("/etcdserverpb.Maintenance/Alarm", "/v3/maintenance/alarm", true)
	status     = unary[pb.StatusResponse]("/etcdserverpb.Maintenance/Status", "/v3/maintenance/status", false)
	hashKV     = unary[pb.HashKVResponse]("/etcdserverpb.Maintenance/HashKV", "/v3/maintenance/hashkv", false)
	hash       = unary[pb.HashResponse]("/etcdserverpb.Maintenance/Hash", "/v3/maintenance/hash", false)
	defragment = unary[pb.DefragmentResponse]("/etcdserverpb.Maintenance/Defragment", "/v3/maintenance/defragment", true)
	moveLeader = unary[pb.MoveLeaderResponse]("/etcdserverpb.Maintenance/MoveLeader", "/v3/maintenance/transfer-leadership", true)
	downgrade  = unary[pb.DowngradeResponse]("/etcdserverpb.Maintenance/Downgrade", "/v3/maintenance/downgrade", true)
	snapshot   = &method{name: "/etcdserverpb.Maintenance/Snapshot", path: "/v3/maintenance/snapshot", stream: true,
		outcome: func() proto.Message { return new(pb.SnapshotResponse) }}

	authStatus     = unary[pb.AuthStatusResponse]("/etcdserverpb.Auth/AuthStatus", "/v3/auth/status", false)
	authenticate   = unary[pb.AuthenticateResponse]("/etcdserverpb.Auth/Authenticate", "/v3/auth/authenticate", true)
	authEnable     = authChange[pb.AuthEnableResponse]("AuthEnable", "enable")
	authDisable    = authChange[pb.AuthDisableResponse]("AuthDisable", "disable")
	userAdd        = authChange[pb.AuthUserAddResponse]("UserAdd", "user/add")
	userDelete     = authChange[pb.AuthUserDeleteResponse]("UserDelete", "user/delete")
	changePassword = authChange[pb.AuthUserChangePasswordResponse]("UserChangePassword", "user/changepw")
	userGrantRole  = authChange[pb.AuthUserGrantRoleResponse]("UserGrantRole", "user/grant")
	userRevokeRole = authChange[pb.AuthUserRevokeRoleResponse]("UserRevokeRole", "user/revoke")
	userGet        = unary[pb.AuthUserGetResponse]("/etcdserverpb.Auth/UserGet", "/v3/auth/user/get", false)
	userList       = unary[pb.AuthUserListResponse]("/etcdserverpb.Auth/UserList", "/v3/auth/user/list", false)
	roleAdd        = authChange[pb.AuthRoleAddResponse]("RoleAdd", "role/add")
	roleDelete     = authChange[pb.AuthRoleDeleteResponse]("RoleDelete", "role/delete")
	roleGrant      = authChange[pb.AuthRoleGrantPermissionResponse]("RoleGrantPermission", "role/grant")
	roleRevoke     = authChange[pb.AuthRoleRevokePermissionResponse]("RoleRevokePermission", "role/revoke")
	roleGet        = unary[pb.AuthRoleGetResponse]("/etcdserverpb.Auth/RoleGet", "/v3/auth/role/get", false)
	roleList       = unary[pb.AuthRoleListResponse]("/etcdserverpb.Auth/RoleList", "/v3/auth/role/list", false)

	lock     = unary[v3lockpb.LockResponse]("/v3lockpb.Lock/Lock", "/v3/lock/lock", true)
	unlock   = unary[v3lockpb.UnlockResponse]("/v3lockpb.Lock/Unlock", "/v3/lock/unlock", true)
	campaign = unary[v3electionpb.CampaignResponse]("/v3electionpb.Election/Campaign", "/v3/election/campaign", true)
	proclaim = unary[v3electionpb.ProclaimResponse]("/v3electionpb.Election/Proclaim", "/v3/election/proclaim", true)
	leader   = unary[v3electionpb.LeaderResponse]("/v3electionpb.Election/Leader", "/v3/election/leader", false)
	resign   = unary[v3electionpb.ResignResponse]("/v3electionpb.Election/Resign", "/v3/election/resign", true)

	healthCheck = unary[grpc_health_v1.HealthCheckResponse]("/grpc.health.v1.Health/Check", "", false)
)
