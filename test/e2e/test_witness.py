"""Tests two members with data and a witness, as real processes."""

# suite: nightly

import json
import pathlib
import re
import subprocess
import unittest

from support import archiver
from support import cluster as e2e
from support.members import FAST, Machines, is_ready, member_command, members, peer_address, stop_once_it_says, wait_for_members, wait_for_obstacle
from support.witnesses import ROOT, SMALL, TwoAndOne, command, enable_authentication

# With these timeouts, a process that stalls for seconds loses neither its connections nor its leadership.
STEADY = {"election-timeout": 5000, "rpc-timeout": 10000}


def wait_for_doctor(nodes, text):
    """Waits until the output of `coracle doctor` contains this text. Returns the output."""
    return e2e.wait_until(lambda: text in (output := command(nodes, "doctor").stdout) and output, f"the doctor says {text!r}")


class FailuresTest(TwoAndOne):
    def test_the_log_stays_short_without_a_snapshot_also_after_a_crash(self):
        self.bootstrap(**STEADY)
        for _ in range(2):
            for _ in range(10):  # the witness would get a snapshot if a member fell far behind
                self.write(self.leader, 40)
                self.wait_until_all_have_the_log()
            self.wait_until_log_is_short(2 * SMALL["log-segment-bytes"])
            self.witness.kill()
            self.witness.start()
            e2e.wait_until(lambda: (self.witness.cluster() or {}).get("leader"), "the witness is back")
        self.assertNotIn("catch", self.witness.log())
        self.assertEqual(self.files("*.snap"), [])
        self.leader.kill()
        self.assert_complete(self.other)

    def write_without_the_other_member(self, count):
        self.write(self.leader, 100)
        self.other.kill()
        self.write(self.leader, count)

    def lose_the_leaders_disk(self):
        self.leader.kill()
        self.leader.wipe()
        self.witness.kill()
        self.witness.start()
        self.other.start()
        self.assert_complete(self.other)
        self.assertIn("became leader", self.witness.log())
        self.leader.start()
        e2e.wait_until(lambda: "recovery finished: the log has caught up" in self.leader.log(), "the wiped member votes again")
        self.other.kill()
        self.assert_complete(self.leader)

    def test_a_member_gets_what_it_missed_from_the_log_of_the_witness(self):
        self.bootstrap()
        self.write_without_the_other_member(20)
        self.assertEqual(self.files("*.snap"), [])
        self.lose_the_leaders_disk()

    def test_a_member_gets_what_it_missed_from_a_snapshot_that_the_witness_keeps(self):
        """The witness receives and sends the snapshot without holding it in memory."""
        self.bootstrap(**{"snapshot-state-percent": 10})
        self.write_without_the_other_member(1000)
        e2e.wait_until(lambda: "snapshot saved" in self.witness.log(), "the witness has a snapshot")
        self.wait_until_log_is_short(36 << 20)
        self.assert_memory(self.witness.peak_bytes(), 20e6)
        self.lose_the_leaders_disk()
        self.assert_memory(self.witness.peak_bytes(), 20e6)
        self.assertIn("sending snapshot", self.witness.log())
        self.assertNotIn("creating snapshot", self.witness.log())

    def test_a_wiped_member_and_the_witness_wait_for_the_other_one(self):
        self.bootstrap()
        self.write(self.leader, 100)
        self.other.kill()
        self.leader.kill()
        self.leader.wipe()
        self.leader.start()
        e2e.wait_until(lambda: f"missing={self.other.name}" in self.leader.log().replace('"', ""), "the node says for whom it waits")
        self.assertNotEqual(self.leader.request("GET", "/readyz").status, 200)
        self.assertEqual(self.leader.metrics()["etcd_server_has_leader"], 0)
        self.other.start()
        self.assert_complete(self.leader)

    def test_a_wiped_witness_votes_again(self):
        self.bootstrap()
        self.write(self.leader, 300)
        self.witness.kill()
        self.witness.wipe()
        self.witness.start()
        e2e.wait_until(lambda: "recovery finished: the log has caught up" in self.witness.log(), "the witness votes again")
        self.leader.kill()
        self.assert_complete(self.other)

    def test_an_orderly_stop_transfers_leadership_to_the_other_data_member(self):
        self.bootstrap(**STEADY)
        self.write(self.leader, 20)
        self.wait_until_all_have_the_log()
        term = self.leader.cluster()["term"]
        self.assertEqual(self.leader.stop(), 0)
        self.assert_complete(self.other)
        self.assertEqual(self.other.cluster()["term"], term + 1)
        self.assertEqual(self.other.stop(), 0)  # no member is left that could take over leadership
        self.assertNotIn("became leader", self.witness.log())

    def test_a_lock_is_kept_while_the_witness_leads(self):
        self.bootstrap()
        held = self.directory() / "held"
        holder = subprocess.Popen([e2e.BINARY, "lock", "--ttl=12", f"--endpoints={self.all.endpoints()}", "job", "--", "sh", "-c",
                                   f"touch {held}; exec sleep 1000"], env=e2e.clean_environment())
        self.addCleanup(holder.wait)
        self.addCleanup(holder.terminate)
        e2e.wait_until(held.exists, "the lock is held")
        self.other.kill()
        self.write(self.leader, 5)
        self.leader.kill()
        self.other.start()
        self.assert_complete(self.other)
        self.assertIn("became leader", self.witness.log())
        e2e.wait_until(lambda: self.other.metrics()["etcd_debugging_lease_renewed_total"] > 0, "the new leader renews the lease")
        self.assertIsNone(holder.poll())
        self.assertEqual(len(self.other.request("GET", "/v1/data?prefix=job/").json()["data"]), 1)

    def test_both_data_members_stop_if_their_contents_differ(self):
        self.bootstrap(**FAST)
        value = b"a value that goes bad in memory"
        self.assertEqual(self.leader.request("PUT", "/v1/data/a", value).status, 200)
        self.assertEqual(self.other.request("GET", "/v1/data/a").status, 200)
        self.other.pause()
        with open(f"/proc/{self.other.process.pid}/mem", "r+b", buffering=0) as memory:
            for line in pathlib.Path(f"/proc/{self.other.process.pid}/maps").read_text().splitlines():
                begin, end = (int(text, 16) for text in line.split()[0].split("-"))
                if " rw-p " not in line or end - begin > 100 << 20:
                    continue
                memory.seek(begin)
                for found in re.finditer(value, memory.read(end - begin)):
                    memory.seek(begin + found.start())
                    memory.write(b"A")
        self.other.resume()
        with self.leader.client() as client:
            e2e.wait_until(lambda: client.put("b", "b").status != 200 and self.leader.cluster()["diverged"], "the leader stops", interval=0)
        e2e.wait_until(lambda: self.other.cluster()["diverged"], "the other one stops")
        for node in (self.leader, self.other):
            self.assertNotEqual(node.request("GET", "/v1/data/a").status, 200)
            local = {"key": "YQ==", "serializable": True}
            self.assertNotEqual(node.request("POST", "/v3/kv/range", local).status, 200)
            self.assertNotEqual(node.request("POST", "/v3/kv/txn", {"success": [{"request_range": local}]}).status, 200)


class ClientsTest(TwoAndOne):
    def test_an_unauthenticated_client_gets_nothing_from_it(self):
        self.bootstrap(**FAST)
        self.assertEqual(self.leader.request("PUT", "/v1/data/classified", b"classified").status, 200)
        enable_authentication(self.leader)
        e2e.wait_until(lambda: is_ready(self.witness), "the witness knows the leader")
        requests = [("GET", f"/v1/{path}") for path in ("data/classified", "data", "history?prefix=", "watch?prefix=", "usage", "audit",
                                                        "findings", "cluster/members")]
        requests += [("POST", f"/v1/{path}") for path in ("data", "txn", "snapshot", "cluster/upgrade", "cluster/members")]
        requests += [("PUT", "/v1/data/a"), ("DELETE", "/v1/data?prefix="), ("DELETE", "/v1/cluster/members/node-1"), ("GET", "/console/")]
        for method, path in requests:
            self.assert_json_error(self.witness.request(method, path, {} if method == "POST" else None), 409, "is_a_witness")
        paths = {found for file in (e2e.REPOSITORY / "src/api/etcd").glob("*.c")
                 for found in re.findall(r'"((?:kv|lease|auth|maintenance|lock|election)/[a-z/-]+)"', file.read_text())}
        paths = paths - {"maintenance/status"} | {"watch", "auth/authenticate", "auth/user/list", "auth/disable"}
        paths |= {f"cluster/member/{verb}" for verb in ("list", "add", "remove", "update", "promote")}
        self.assertLessEqual({"kv/range", "kv/put", "maintenance/snapshot"}, paths)
        for path in sorted(paths):
            self.assertIn(b"rpc not supported for learner", self.witness.request("POST", f"/v3/{path}", {}).body, path)

        for path in ("/health", "/livez", "/readyz", "/version"):
            e2e.wait_until(lambda: self.witness.request("GET", path).status == 200, path)
        metrics = self.witness.request("GET", "/metrics?prefixes").body.decode()
        self.assertIn("\ncoracle_is_witness 1\n", metrics)
        self.assertNotRegex(metrics, "classified|mvcc_db_|mvcc_keys|_revision|quota_backend|coracle_store|coracle_prefix|coracle_alarms")
        status = archiver.call(self.witness, "maintenance/status", {})
        self.assertEqual({"dbSize", "dbSizeInUse", "dbSizeQuota", "revision"} & {*status, *status["header"]}, set())
        e2e.wait_until(lambda: peer_address(self.leader) not in json.dumps(self.witness.cluster()), "it withholds the addresses")
        status = self.witness.cluster()
        self.assertTrue(status["witness"])
        self.assertNotRegex(json.dumps(status), "revision|apply_hash|alarms|data_bytes")

        machines = Machines(self, 1)
        uninvited = machines.join(machines.nodes[0], "mallory", [self.witness])
        stop_once_it_says(uninvited, "no_credential")
        self.witness.kill()  # after the restart, it doesn't know yet that the cluster requires credentials
        uninvited.start()
        self.witness.start()
        e2e.wait_until(lambda: is_ready(self.witness), "the witness is back")
        wait_for_obstacle(uninvited, "no_credential")
        self.leader.user = ROOT
        self.assertEqual([row["node_id"] for row in members(self.leader)], ["node-1", "node-2", "node-3"])
        self.assertIsNone(uninvited.cluster())

    def test_commands_fail_over_to_another_member(self):
        self.bootstrap(**STEADY)
        nodes, directory = [self.witness, self.other, self.leader], self.directory()
        for user in ((), (f"--user={ROOT}",)):
            if user:
                enable_authentication(self.leader)

            def run(name, *arguments):
                done = command(nodes, name, *user, *arguments)
                self.assertEqual(done.returncode, 0, done)
                self.assertNotIn("node-3", done.stderr)
                return done.stdout

            run("put", "color", "blue")
            self.assertEqual(run("get", "color"), "blue\n")
            self.assertIn("color", run("history", "color"))
            self.assertIn("blue", self.watch(nodes, *user))
            self.assertEqual(run("lock", "job", "--", "echo", "mine"), "mine\n")
            run("backup", directory / f"{len(user)}.snap")
            self.assertRegex(run("status"), r"(?s)^node-[12] .*\nrevision .*\nnode-3 +\S+ +\S+ +witness +yes")
            self.assertEqual(len(run("hashkv").splitlines()), 2)
            self.assertIn("data members serve", command(nodes, "doctor", *user).stdout)
            endpoints = ",".join(node.endpoint() for node in nodes)
            archiver.Archiver(self, directory / f"archive-{len(user)}", endpoints, *user).wait_for_base_backups(1).wait_until_safe().stop()
            for alone in (["get", "a"], ["put", "a", "b"], ["watch", "a"], ["lock", "a"], ["history", "a"], ["doctor"], ["hashkv"],
                          ["backup", directory / "none"]):
                done = command([self.witness], *alone, *user)
                self.assertEqual(done.returncode, 4, done)
                self.assertIn("a witness stores no data", done.stderr)
            self.assertRegex(command([self.witness], "status", *user).stdout, "\ndata +none, since this node is a witness")

    def watch(self, nodes, *flags):
        """Returns the first change that `coracle watch` prints."""
        endpoints = "--endpoints=" + ",".join(node.endpoint() for node in nodes)
        words = [e2e.BINARY, "watch", "color", "--rev=1", endpoints, *flags]
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as watcher:
            lines = [watcher.stdout.readline() for _ in range(3)]
            watcher.terminate()
        return "".join(lines)

    def test_operators_see_what_it_is(self):
        self.bootstrap(**FAST)
        nodes = [self.leader, self.other]

        def is_healthy():
            """One slow fsync causes a warning, until faster ones have lowered the mean."""
            self.write(self.leader, 1)
            return not re.search("warning|bad", wait_for_doctor(nodes, "Both data members serve, and the witness votes.\n"))

        e2e.wait_until(is_healthy, "the doctor finds nothing wrong")
        e2e.wait_until(lambda: re.search("node-3 +witness +yes", member_command("list", nodes=nodes).stdout), "the witness is listed")
        listed = archiver.call(self.leader, "cluster/member/list", {})["members"]
        self.assertEqual({row["name"]: "clientURLs" in row for row in listed}, {"node-1": True, "node-2": True, "node-3": False})
        done = e2e.coracle("etcdctl", f"--endpoints={self.leader.endpoint()}", "endpoint", "hashkv", "--cluster")
        self.assertEqual((done.returncode, len(done.stdout.splitlines())), (0, 2), done)
        # With these short timeouts, there may be no leader to ask, and a transfer may be aborted.
        rejection = "can't transfer leadership to a witness or a learner"
        e2e.wait_until(lambda: rejection in command(self.all.nodes, "move-leader", "node-3").stderr, "the transfer is rejected")
        e2e.wait_until(lambda: command(self.all.nodes[::-1], "move-leader", self.other.name).returncode == 0, "leadership moves")

        self.witness.kill()
        wait_for_doctor(nodes, "Both data members serve, but the witness doesn't vote. The cluster can't lose another member.")
        self.witness.start()
        self.other.kill()
        wait_for_doctor(nodes, "1 of 2 data members serves, and the witness votes. The cluster can't lose another member.")
        self.leader.kill()
        self.leader.wipe()
        self.leader.start()
        wait_for_doctor(self.all.nodes, f"This node accepts no writes. It is waiting for {self.other.name}.")

    @unittest.skipUnless(e2e.mounts_work(), "needs mount namespaces")
    def test_the_doctor_warns_if_two_snapshots_do_not_fit(self):
        script = 'for a; do case $a in --data-dir=*) d=${a#*=};; esac; done; mkdir -p $d; mount -t tmpfs -o size=60m none $d; exec "$@"'
        self.bootstrap(["unshare", "--mount", "sh", "-c", script, "sh"])
        self.assertNotIn("The disk of", wait_for_doctor([self.leader], "the witness votes"))
        self.write(self.leader, 500)
        self.assertIn("two snapshots of the cluster's data", " ".join(wait_for_doctor([self.leader], "The disk of node-3 has").split()))

    def test_a_local_cluster_needs_more_than_a_witness(self):
        self.assertEqual(e2e.coracle("cluster", "init", "--witness", "--cluster-size=1", cwd=self.directory()).returncode, 2)


class MembersTest(e2e.TestCase):
    def machines(self, count, secret=True, **settings):
        return Machines(self, count, FAST | {"strict-reconfig-check": "false"} | settings, secret=secret)

    def grow(self, machines, count):
        """Returns data members that have joined one by one, and a witness that has joined last."""
        nodes = machines.nodes[: count + 1]
        machines.start(nodes[0], "node-1", "--single-node")
        e2e.wait_until_writable(nodes[0])
        self.assertEqual(nodes[0].request("PUT", "/v1/data/first", b"kept").status, 200)
        for i in range(1, count + 1):
            machines.join(nodes[i], f"node-{i + 1}", nodes[:1], *["--witness"] * (i == count))
            wait_for_members(nodes[: i + 1])
        self.assert_witnesses(nodes[0], [nodes[-1].name])
        return nodes

    def assert_witnesses(self, node, names):
        self.assertEqual([row["node_id"] for row in members(node) if row.get("witness")], names)

    def assert_serves(self, node):
        e2e.wait_until_writable(node)
        self.assertEqual(node.request("GET", "/v1/data/first").json()["v"], "kept")

    def assert_exits(self, node, text):
        self.assertNotEqual(node.wait(), 0)
        self.assertIn(text, node.log())

    def invite(self, nodes, *arguments):
        """Runs `coracle member`. Returns the flags for the new node, as they were printed."""
        done = member_command(*arguments, nodes=nodes)
        self.assertEqual(done.returncode, 0, done)
        return re.findall(r"--\S+", done.stdout)

    def test_one_node_grows_to_two_and_a_witness(self):
        machines = self.machines(4)
        one, two, witness = self.grow(machines, 2)
        second = machines.join(machines.nodes[3], "node-4", [one], "--witness")
        self.assertIn("already has a witness", member_command("add", "127.0.0.1:1", "--witness", nodes=[one]).stderr)
        self.assertIn("can't be a learner", member_command("add", "127.0.0.1:1", "--witness", "--learner", nodes=[one]).stderr)
        self.assertIn("can't be set for a witness", e2e.coracle("serve", "--id=a", "--witness", "--learner", "--join=127.0.0.1:1", cwd=self.directory()).stderr)
        stop_once_it_says(second, "in_use", "already has a witness")
        for node, flags, advice in ((witness, witness.flags[:-1], "`coracle serve --witness`"), (two, [*two.flags, "--witness"], "without --witness")):
            node.kill()
            node.flags, before = flags, node.flags
            node.start()
            self.assert_exits(node, advice)
            node.flags = before
            node.start()
        one.kill()
        self.assert_serves(two)
        self.assertEqual(member_command("remove", "node-1", nodes=[two]).returncode, 0)
        self.assertIn("the last voter that stores data", member_command("remove", "node-2", "--force", nodes=[two]).stderr)
        self.assert_serves(two)

    def test_four_and_a_witness_lose_any_two(self):
        nodes = self.grow(self.machines(5), 4)
        wait_for_doctor(nodes, "All 4 data members serve, and the witness votes.")
        nodes[0].kill()
        nodes[1].kill()
        self.assert_serves(nodes[2])
        nodes[2].kill()
        wait_for_doctor(nodes[3:], "It is waiting for 1 of these: node-1, node-2, node-3.")
        nodes[0].start()
        self.assert_serves(nodes[0])

    def test_witnesses_and_data_members_replace_each_other(self):
        machines = self.machines(6)
        one, two, old = self.grow(machines, 2)
        for new, flags in zip(machines.nodes[3:], (["--witness"], [], ["--witness"])):
            printed = self.invite([one], "replace", "node-3", f"--with={peer_address(new)}", "--detach", *flags)
            machines.start(new, "node-3", *printed)
            wait_for_members([one, two, new])
            self.assert_witnesses(one, ["node-3"] * len(flags))
            stop_once_it_says(old, "removed")
            old = new
            if not flags:
                self.assert_serves(new)
        one.kill()
        self.assert_serves(two)

    def test_it_joins_with_a_token_if_users_are_on(self):
        machines = self.machines(3, secret=False)
        one, two = machines.bootstrap(2)
        enable_authentication(one)
        one.user = two.user = ROOT
        witness = machines.join(machines.nodes[2], "node-3", [one], "--witness")
        stop_once_it_says(witness, "no_credential", "See 'A node isn't admitted'")
        printed = self.invite([one], "add", peer_address(witness), "--witness", f"--user={ROOT}")
        machines.start(witness, "node-3", *printed[1:])
        self.assert_exits(witness, "start it with `coracle serve --witness`")
        machines.start(witness, "node-3", *printed)
        wait_for_members([one, two, witness])
        one.kill()
        e2e.wait_until_writable(two)

    def test_it_joins_with_the_secret_and_tls(self):
        certificates = self.make_certificates()
        machines = self.machines(3, **{"peer-trusted-ca-file": certificates / "ca.crt",
                                       "peer-cert-file": certificates / "node-1.crt", "peer-key-file": certificates / "node-1.key"})
        one, two, _ = self.grow(machines, 2)
        one.kill()
        self.assert_serves(two)


if __name__ == "__main__":
    e2e.main()
