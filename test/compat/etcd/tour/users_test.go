package tour

import (
	"errors"
	"os"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// TestTourWithUsers runs the tour as a user who may see only the keys from "_" on.
func TestTourWithUsers(t *testing.T) {
	toured := startCluster(t)
	toured.addUsers(t)
	t.Run("permissions", func(t *testing.T) { permissions(t, toured) })
	toured.tour(t)
}

func (cluster *cluster) addUsers(t *testing.T) {
	ctx, client := limited(t), cluster.client(t)
	user, root := credentials{"visitor", "secret of the visitor"}, credentials{"root", "secret of root"}
	if told := os.Getenv("CORACLE_ETCD_ROOT"); told != "" {
		root.name, root.password, _ = strings.Cut(told, ":")
	}
	for _, one := range []struct {
		credentials
		role string
	}{{root, "root"}, {user, "visitors"}} {
		must(client.RoleAdd(ctx, one.role))(t)
		must(client.UserAdd(ctx, one.name, one.password))(t)
		must(client.UserGrantRole(ctx, one.name, one.role))(t)
	}
	must(client.RoleGrantPermission(ctx, "visitors", "_", "\x00", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	must(client.Put(ctx, "HIDDEN", "1"))(t)
	must(client.AuthEnable(ctx))(t)
	cluster.user, cluster.root = user, root
	cluster.catchUp(t)
}

func permissions(t *testing.T, cluster *cluster) {
	ctx, client, root := limited(t), cluster.client(t), cluster.administrator(t)
	errorOf := func(_ any, err error) error { return err }
	watched := func(key string, options ...clientv3.OpOption) error {
		response := receive(t, "the end of a watch", client.Watch(ctx, key, options...))
		// The client gets the reason for a rejected watch only as text.
		if err := response.Err(); err == nil || !strings.HasSuffix(err.Error(), rpctypes.ErrPermissionDenied.Error()) {
			return err
		}
		return rpctypes.ErrPermissionDenied
	}
	hidden, open := clientv3.OpGet("HIDDEN"), clientv3.OpGet("permissions")
	for _, one := range []struct {
		name string
		got  error
	}{
		{"reading", errorOf(client.Do(ctx, hidden))},
		{"reading at one member", errorOf(client.Get(ctx, "HIDDEN", clientv3.WithSerializable()))},
		{"reading everything", errorOf(client.Get(ctx, "\x00", clientv3.WithFromKey()))},
		{"writing", errorOf(client.Put(ctx, "HIDDEN", ""))},
		{"deleting", errorOf(client.Delete(ctx, "H", clientv3.WithPrefix()))},
		{"one branch", errorOf(client.Txn(ctx).Then(hidden).Else(open).Commit())},
		{"the other branch", errorOf(client.Txn(ctx).Then(open).Else(hidden).Commit())},
		{"comparing", errorOf(client.Txn(ctx).If(clientv3.Compare(clientv3.Value("HIDDEN"), "=", "1")).Then(open).Commit())},
		{"watching", watched("HIDDEN")},
		{"watching everything", watched("", clientv3.WithPrefix())},
		{"adding a user", errorOf(client.UserAdd(ctx, "friend", "secret"))},
		{"compacting", errorOf(client.Compact(ctx, 1))},
	} {
		if !errors.Is(one.got, rpctypes.ErrPermissionDenied) {
			t.Errorf("%s: %v, want %v", one.name, one.got, rpctypes.ErrPermissionDenied)
		}
	}
	nobody, secure := connect(t, credentials{}, cluster.endpoints...), security(t)
	want := rpctypes.ErrUserEmpty
	if secure != nil { // the certificate belongs to the visitor
		want = nil
	}
	if _, err := nobody.Get(ctx, "permissions"); !errors.Is(err, want) {
		t.Errorf("without a password: %v, want %v", err, want)
	}
	if _, err := clientv3.New(clientv3.Config{Endpoints: cluster.endpoints, TLS: secure, Username: "visitor", Password: "guessed",
		Logger: zap.NewNop(), DialTimeout: patience}); !errors.Is(err, rpctypes.ErrAuthFailed) {
		t.Errorf("a wrong password: %v, want %v", err, rpctypes.ErrAuthFailed)
	}

	// A permission is granted and revoked while a client is connected. A password change invalidates the tokens issued for the old
	// one.
	must(root.RoleGrantPermission(ctx, "visitors", "HIDDEN", "", clientv3.PermissionType(clientv3.PermRead)))(t)
	equal(t, "a right that was given", pairs(must(client.Get(ctx, "HIDDEN"))(t)), "HIDDEN=1")
	must(root.RoleRevokePermission(ctx, "visitors", "HIDDEN", ""))(t)
	equal(t, "and taken", errorOf(client.Get(ctx, "HIDDEN")), error(rpctypes.ErrPermissionDenied))
	cluster.user.password = "another secret"
	must(root.UserChangePassword(ctx, cluster.user.name, cluster.user.password))(t)
	equal(t, "with the old password", errorOf(client.Get(ctx, "permissions")), error(rpctypes.ErrAuthFailed))
	must(cluster.client(t).Put(ctx, "permissions", ""))(t)
}
