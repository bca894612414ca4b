// Users, roles and permissions.

package main

import (
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const readWrite = clientv3.PermissionType(clientv3.PermReadWrite)

func addUser(name, role string) {
	must(client.UserAdd(ctx, name, password(name)))
	must(client.UserGrantRole(ctx, name, role))
}

func addUserWithoutPassword(name string) {
	must(client.UserAddWithOptions(ctx, name, "", &clientv3.UserAddOptions{NoPassword: true}))
}

// permit lets the role read and write below key(i).
func permit(role string, i int) {
	must(client.RoleGrantPermission(ctx, role, key(i)+"/", key(i)+"0", readWrite))
}

// enableAuth creates the users root, app, and user0 to user<n-1>. All but root have the role app, for the keys below "/".
func enableAuth(n int) {
	must(client.RoleAdd(ctx, "app"))
	must(client.RoleGrantPermission(ctx, "app", "/", "0", readWrite))
	addUser("root", "root")
	addUser("app", "app")
	for i := range n {
		addUser(fmt.Sprint("user", i), "app")
	}
	must(client.AuthEnable(ctx))
}

// logins logs in up to `count` times, as the n users of enableAuth in turn.
func logins(n int) {
	timed("", number("count", n), 2, number("budget_ms", 0), func(i int) {
		user := fmt.Sprint("user", i%n)
		must(client.Authenticate(ctx, user, password(user)))
	})
}

// permissions measures a user whose role has n permissions, and then adds n users.
func permissions(n int) {
	name := fmt.Sprint("many", n)
	must(client.RoleAdd(ctx, name))
	addUser(name, name)
	timed("grant-permission", n, 8, 0, func(i int) { permit(name, i) })
	timed("role-get", 500, 1, 50, func(int) { must(client.RoleGet(ctx, name)) })

	user := connect(name)
	timed("get-with-permissions", 5000, 8, 75, func(i int) { must(user.Get(ctx, key(i%n)+"/a")) })
	timed("put-with-permissions", 5000, 8, 100, func(i int) { must(user.Put(ctx, key(i%n)+"/a", "x")) })
	var leases [16]clientv3.LeaseID
	for i := range leases {
		leases[i] = must(user.Grant(ctx, longTTL)).ID
	}
	timed("leased-put-with-permissions", 5000, 8, 100, func(i int) {
		which := i % len(leases)
		must(user.Put(ctx, key(which%n)+"/b", "x", clientv3.WithLease(leases[which])))
	})

	must(client.UserDelete(ctx, name))
	timed("user-add", n, 8, 0, func(i int) { addUserWithoutPassword(fmt.Sprint(name, "-", hash(uint64(i)))) })
}

func roleName(i int) string { return fmt.Sprintf("tenant-%016x", hash(uint64(i))) }

// manyUsers adds n users, each with a role of its own that has one permission. That takes 4n requests, with the concurrency of a
// fill with batch=1.
func manyUsers(n int) {
	timedOnce("", func() {
		each(n, 64, 0, func(i int) {
			must(client.RoleAdd(ctx, roleName(i)))
			permit(roleName(i), i)
			addUserWithoutPassword(roleName(i))
			must(client.UserGrantRole(ctx, roleName(i), roleName(i)))
		})
	})
}

// manyRoles grants the n roles of manyUsers to one user. It then measures a change of a role together with that user's next read,
// for which the member has to merge all the user's permissions again.
func manyRoles(n int) {
	addUser("many", "app")
	timedOnce("grant", func() { each(n, 64, 0, func(i int) { must(client.UserGrantRole(ctx, "many", roleName(i))) }) })
	user := connect("many")
	timed("first-read", 100, 1, 100, func(i int) {
		permit(roleName(0), n+i)
		must(user.Get(ctx, key(i%n)+"/a"))
	})
}
