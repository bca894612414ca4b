package differential

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	rootPassword = "a secret of root's"
	// The number of latest tokens that calls may use.
	tokensMost = 6
	// After this many changes without authentication, it is enabled again.
	changesWhileOff = 12
)

var (
	userNames = []string{"ann", "ann", "ben", "ben", "eve", "root", "outsider", ""}
	roleNames = []string{"first", "second", "third", "third", "root", "outsider", ""} // roles that only the sequence gives permissions
	secrets   = []string{"secret", "Secret", ""}
)

// authGenerator creates the calls of the Auth service, and chooses the user of other calls. Like the generator, it learns about
// users and roles from the reference server's responses.
type authGenerator struct {
	g *generator
	// expiring: tokens become invalid when users or roles change, like JSON web tokens.
	expiring bool
	enabled  bool
	// changesOff counts the changes since authentication was disabled.
	changesOff int
	passwords  map[string]string
	// tokens are the names of the latest tokens. Some of them are no longer valid.
	tokens []string
	given  int
	// granted are the permissions of each role.
	granted map[string][]*authpb.Permission
}

func (g *generator) addUsers(expiring bool) {
	g.users = &authGenerator{g: g, expiring: expiring, enabled: true, passwords: map[string]string{"root": rootPassword},
		granted: map[string][]*authpb.Permission{}}
}

// someone returns the name of the token for a call.
func (g *generator) someone() string {
	if g.users == nil || g.chance(10) {
		return ""
	}
	if g.alarm != pb.AlarmType_NONE {
		return "" // otherwise the reason may be an alarm or a missing permission (difference 'alarms and requests that can't succeed')
	}
	if g.chance(12) || len(g.users.tokens) == 0 {
		return nobody
	}
	if g.chance(30) {
		return "forged"
	}
	return pick(g, g.users.tokens...)
}

// call creates a call of the service Auth.
func (a *authGenerator) call() *call {
	g := a.g
	if !a.enabled && a.changesOff >= changesWhileOff {
		a.changesOff = 0
		g.next = a.enabling()
		return g.call()
	}
	c := a.anyCall()
	c.node = g.rng.IntN(1 << 20)
	if g.chance(6) {
		c.as = g.someone()
	}
	c.gateway = g.chance(8)
	return c
}

// enabling returns the calls that enable authentication, whichever users exist.
func (a *authGenerator) enabling() []*call {
	return []*call{
		a.g.at(userAdd, &pb.AuthUserAddRequest{Name: "root", Password: rootPassword}),
		a.g.at(changePassword, &pb.AuthUserChangePasswordRequest{Name: "root", Password: rootPassword}),
		a.g.at(userGrantRole, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}),
		a.g.at(authEnable, &pb.AuthEnableRequest{}),
	}
}

func (a *authGenerator) anyCall() *call {
	g := a.g
	user, role := pick(g, userNames...), pick(g, roleNames...)
	switch n := g.rng.IntN(100); {
	case n < 18:
		return a.login(user)
	case n < 24:
		request := &pb.AuthUserAddRequest{Name: user, Password: pick(g, secrets...)}
		if g.chance(3) {
			request.Options = &authpb.UserAddOptions{NoPassword: g.chance(2)}
		}
		return &call{method: userAdd, request: request}
	case n < 26:
		return &call{method: userDelete, request: &pb.AuthUserDeleteRequest{Name: user}}
	case n < 29:
		password := pick(g, secrets...)
		if user == "root" {
			password = rootPassword
		}
		return &call{method: changePassword, request: &pb.AuthUserChangePasswordRequest{Name: user, Password: password}}
	case n < 41:
		return &call{method: userGrantRole, request: &pb.AuthUserGrantRoleRequest{User: user, Role: role}}
	case n < 45:
		return &call{method: userRevokeRole, request: &pb.AuthUserRevokeRoleRequest{Name: user, Role: role}}
	case n < 49:
		return &call{method: userGet, request: &pb.AuthUserGetRequest{Name: user}}
	case n < 51:
		return &call{method: userList, request: &pb.AuthUserListRequest{}}
	case n < 58:
		return &call{method: roleAdd, request: &pb.AuthRoleAddRequest{Name: role}}
	case n < 59:
		return &call{method: roleDelete, request: &pb.AuthRoleDeleteRequest{Role: role}}
	case n < 64:
		return &call{method: roleGet, request: &pb.AuthRoleGetRequest{Role: role}}
	case n < 66:
		return &call{method: roleList, request: &pb.AuthRoleListRequest{}}
	case n < 86:
		return a.grant(role)
	case n < 94:
		return a.revoke(role)
	case n < 96:
		return &call{method: authStatus, request: &pb.AuthStatusRequest{}}
	case n < 98:
		return &call{method: authEnable, request: &pb.AuthEnableRequest{}}
	default:
		return &call{method: authDisable, request: &pb.AuthDisableRequest{}}
	}
}

// login requests a token, usually with the correct password. Each token has its own name, because older ones may still be
// valid.
func (a *authGenerator) login(user string) *call {
	password, known := a.passwords[user]
	if !known || a.g.chance(8) {
		password = pick(a.g, secrets...)
	}
	a.given++
	return &call{method: authenticate, request: &pb.AuthenticateRequest{Name: user, Password: password},
		keeps: fmt.Sprintf("%s's token %d", user, a.given)}
}

func (a *authGenerator) grant(role string) *call {
	g := a.g
	permission := &authpb.Permission{PermType: pick(g, authpb.READ, authpb.WRITE, authpb.READWRITE, authpb.READWRITE)}
	permission.Key, permission.RangeEnd = a.keyRange()
	// If a role has several permissions that begin with the same key, a real etcd doesn't find the one that it granted
	// before, and adds a second one (difference 'permissions that are granted again').
	alike := 0
	for _, had := range a.granted[role] {
		if bytes.Equal(had.Key, permission.Key) {
			alike++
		}
	}
	if alike > 1 && slices.ContainsFunc(a.granted[role], sameRange(permission.Key, permission.RangeEnd)) {
		return &call{method: roleRevoke, request: &pb.AuthRoleRevokePermissionRequest{
			Role: role, Key: permission.Key, RangeEnd: permission.RangeEnd}}
	}
	request := &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: permission}
	if g.chance(40) {
		request.Perm = nil
	}
	return &call{method: roleGrant, request: request}
}

func (a *authGenerator) revoke(role string) *call {
	request := &pb.AuthRoleRevokePermissionRequest{Role: role}
	request.Key, request.RangeEnd = a.keyRange()
	if granted := a.granted[role]; len(granted) > 0 && !a.g.chance(4) {
		had := pick(a.g, granted...)
		request.Key, request.RangeEnd = had.Key, had.RangeEnd
	}
	return &call{method: roleRevoke, request: request}
}

// keyRange returns one of the sequence's ranges, or that of locks and elections.
func (a *authGenerator) keyRange() (key, end []byte) {
	if a.g.chance(8) {
		return []byte("of "), []byte("of!")
	}
	return a.g.keyRange()
}

func sameRange(key, end []byte) func(*authpb.Permission) bool {
	return func(permission *authpb.Permission) bool {
		return bytes.Equal(permission.Key, key) && bytes.Equal(permission.RangeEnd, end)
	}
}

// endsStreams returns true if a real etcd checks the tokens of open streams again after this call. Coracle checks them
// when a stream begins (difference 'requests in flight while users change').
func (a *authGenerator) endsStreams(c *call) bool {
	return a.expiring || c.method == authEnable || c.method == authDisable
}

// learn records what a successful call has changed.
func (a *authGenerator) learn(c *call) {
	if c.method.changesAuth && !a.enabled {
		a.changesOff++
	}
	switch request := c.request.(type) {
	case *pb.AuthEnableRequest:
		a.enabled = true
	case *pb.AuthDisableRequest:
		a.enabled = false
	case *pb.AuthenticateRequest:
		a.tokens = append(a.tokens, c.keeps)
		a.tokens = a.tokens[max(0, len(a.tokens)-tokensMost):]
	case *pb.AuthUserAddRequest:
		a.passwords[request.Name] = request.Password
	case *pb.AuthUserChangePasswordRequest:
		a.passwords[request.Name] = request.Password
		a.forget(request.Name)
	case *pb.AuthUserDeleteRequest:
		delete(a.passwords, request.Name)
		a.forget(request.Name)
	case *pb.AuthRoleDeleteRequest:
		delete(a.granted, request.Role)
	case *pb.AuthRoleGrantPermissionRequest:
		a.drop(request.Name, request.Perm.Key, request.Perm.RangeEnd)
		a.granted[request.Name] = append(a.granted[request.Name], request.Perm)
	case *pb.AuthRoleRevokePermissionRequest:
		a.drop(request.Role, request.Key, request.RangeEnd)
	}
}

// forget drops the JSON web tokens of a user that was deleted or has a new password (difference 'tokens of deleted users').
func (a *authGenerator) forget(user string) {
	if a.expiring {
		a.tokens = slices.DeleteFunc(a.tokens, func(name string) bool { return strings.HasPrefix(name, user+"'s token ") })
	}
}

func (a *authGenerator) drop(role string, key, end []byte) {
	a.granted[role] = slices.DeleteFunc(a.granted[role], sameRange(key, end))
}

// ---- After users or roles have changed ----

// logIn gets the token for the sequence's own calls.
func (s *sequence) logIn() {
	request := &pb.AuthenticateRequest{Name: "root", Password: rootPassword}
	s.one(&call{method: authenticate, request: request, node: s.generator.node})
}

// authChanged waits until all members have applied the last change, and cancels the watches of users that lost the permission.
func (s *sequence) authChanged(c *call) {
	users := s.generator.users
	if users == nil || s.lost {
		return
	}
	request, changesPassword := c.request.(*pb.AuthUserChangePasswordRequest)
	if users.enabled && (users.expiring || c.method == authEnable || (changesPassword && request.Name == "root")) {
		s.logIn()
	}
	s.awaitAuth()
	s.reauthorizeWatches()
}

// endUsers leaves authentication enabled, whatever state the sequence has reached.
func (s *sequence) endUsers() {
	if !s.generator.users.enabled {
		for _, c := range s.generator.users.enabling() {
			s.one(c)
		}
	}
	s.logIn()
	s.awaitAuth()
	s.generator.users = nil
}

// tokenOfStream returns the name of the token for a new stream. The token of the sequence's own calls may change, but that
// of the stream doesn't.
func (s *sequence) tokenOfStream() string {
	users, as := s.generator.users, s.generator.someone()
	if users == nil || as != "" {
		return as
	}
	users.given++
	as = fmt.Sprintf("a stream's token %d", users.given)
	for _, target := range []*target{s.reference, s.candidate} {
		target.lock.Lock()
		target.tokens[as] = target.tokens[""]
		target.lock.Unlock()
	}
	return as
}

func (s *sequence) awaitAuth() {
	revision := func(a outcome) uint64 {
		state, _ := a.message.(*pb.AuthStatusResponse)
		return state.GetAuthRevision()
	}
	expected := s.reference.do(&call{method: authStatus, request: &pb.AuthStatusRequest{}})
	for node := range s.candidate.conns {
		ask := &call{method: authStatus, request: &pb.AuthStatusRequest{}, node: node}
		got := s.candidate.do(ask)
		for deadline := time.Now().Add(responseTimeout); !equal(expected, got) && time.Now().Before(deadline); {
			if revision(got) >= revision(expected) {
				break // the two will never become equal
			}
			time.Sleep(time.Millisecond)
			got = s.candidate.do(ask)
		}
		s.compare(ask, expected, got)
	}
}

// reauthorizeWatches ends the watches on a real etcd whose users may no longer read the range. Coracle ends them itself and
// gives the reason (difference 'watches and permissions that are lost').
func (s *sequence) reauthorizeWatches() {
	for _, w := range s.watches {
		w.ids = slices.DeleteFunc(w.ids, func(id int64) bool {
			w.streams[0].lock.Lock()
			request := w.streams[0].watchers[id].request
			w.streams[0].lock.Unlock()
			read := &pb.RangeRequest{Key: request.Key, RangeEnd: request.RangeEnd, CountOnly: true, Serializable: true}
			if len(read.Key) == 0 {
				read.Key = []byte{0}
			}
			rejected := s.reference.do(&call{method: rangeKeys, request: read, as: w.as})
			if rejected.code == codes.OK {
				return false
			}
			w.both(func(stream *watchStream) { stream.losePermission(id, rejected.text) })
			s.reached.add("Watch: ended by losing read permission: " + rejected.text)
			return true
		})
	}
}

func (stream *watchStream) losePermission(id int64, reason string) {
	if stream.target.leaky {
		cancel := &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}
		stream.send(&pb.WatchRequest{RequestUnion: cancel})
	}
	stream.await("the end of a watch whose client lost the permission", func() bool { return stream.watchers[id] == nil })
	stream.lock.Lock()
	defer stream.lock.Unlock()
	told := stream.told[id]
	if len(told) == 0 {
		return // the stream has ended, which was already reported
	}
	last, ok := told[len(told)-1].(*pb.WatchResponse)
	if ok && (stream.target.leaky || strings.HasSuffix(last.CancelReason, reason)) {
		last.CancelReason = reason
	}
}
