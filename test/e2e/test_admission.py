"""Tests peer admission (src/replog/join/admission.h): attacks on the peer port of real nodes must fail, and legitimate joins must succeed."""

# suite: ci

import collections
import contextlib
import os
import secrets
import socket
import struct
import threading

from support import cluster as e2e
from support import peer, protobuf
from support.members import FAST, Machines, members, peer_address, stop_once_it_says, wait_for_members, wait_for_obstacle

ROOT = "root:a long password"
REJECTED = "the cluster rejected this node"
UNKNOWN_ID = 0x1234567
# A long rpc-timeout: a starting node waits this long for paused members during startup verification, and rejected peers may stay connected this long.
# It is also the deadline of a handshake. A test that needs a response to one either has these settings, or asks until it gets one.
PATIENT = {**FAST, "rpc-timeout": 5000}


def error_number(name):
    """Errors are sent as their position in the table."""
    table = (e2e.REPOSITORY / "src/base/error.h").read_text()
    return [line.strip()[2:].split(",")[0] for line in table.splitlines() if line.strip().startswith("X(ERR_")].index(name)


def ids_of(node):
    status = node.cluster()
    return int(status["cluster_id"], 16), int(status["member_id"], 16)


def forged_members(rows, unstarted=None):
    """Returns a Members message with a very high index and the Addresses policy. Each row is (member ID, node, key).

    A row whose node is `unstarted` has no name, so that this node may join under its ID.
    """
    encoded = struct.pack("<QIB", 2**40, 0, len(rows))
    for member, node, _ in rows:
        name = b"" if node is unstarted else node.name.encode()
        encoded += struct.pack("<QBQB", member, 0, 0, len(name)) + name
        encoded += struct.pack("<BBH", 1, 0, len(node.rpc_host)) + node.rpc_host.encode() + struct.pack("<HB", node.rpc_port, 0)
    encoded += bytes([128 | 64]) + b"".join(key + bytes(8) for _, _, key in rows) + bytes([1]) + bytes(32)
    return peer.handshake("members", protobuf.field(1, encoded))


def removal_notice(member):
    return peer.handshake("reject", protobuf.field(1, error_number("ERR_REMOVED")) + protobuf.fixed(2, member) + protobuf.field(4, 2**40))


def sender_key(link):
    return protobuf.fields(protobuf.fields(link.received[0][1])[3])[1]


class AdmissionCase(e2e.TestCase):
    def begin(self, secret=None, size=3, settings=FAST):
        self.machines = Machines(self, 6, {**settings, **({"cluster-secret-file": self.secret_file(secret)} if secret else {})})
        self.attacker = peer.Attacker(self.directory() / "certificates")
        return self.machines.bootstrap(size)

    def secret_file(self, secret):
        path = self.directory() / "secret"
        path.write_text(secret + "\n")
        path.chmod(0o600)
        return path

    def command(self, node, *arguments):
        """Retries a command until it succeeds, since membership changes are rejected until the cluster is stable."""
        user = [f"--user={node.user}"] if node.user else []

        def attempt():
            done = e2e.coracle(*arguments, f"--endpoints={node.endpoint()}", *user)
            return done if done.returncode == 0 else None

        return e2e.wait_until(attempt, " ".join(arguments), interval=0.2).stdout

    def enable_authentication(self, node):
        self.command(node, "etcdctl", "user", "add", ROOT)
        self.command(node, "etcdctl", "user", "grant-role", "root", "root")
        self.command(node, "etcdctl", "auth", "enable")
        for machine in self.machines.nodes:
            machine.user = ROOT
        e2e.wait_until(lambda: "policy=credentials" in node.log(), "the policy changes")

    def take_address(self, node):
        """Stops the node, and listens on its peer address."""
        node.stop()
        return self.enterContext(socket.create_server((node.rpc_host, node.rpc_port)))

    def key_of(self, node):
        with self.attacker.dial(node) as link:
            link.send(link.authenticate(self.attacker.key))
            link.receive()
            return sender_key(link)

    def steal(self, node, public=None):
        """Stops the node. Returns the key in its files, and a listener on its peer address."""
        public = public or self.key_of(node)
        listener = self.take_address(node)
        state = (node.data / "state").read_bytes()[:4096]
        return next(key for at in range(len(state) - 32) if (key := peer.Key(state[at : at + 32])).public == public), listener

    def accept_from(self, listener, is_wanted):
        """Returns the next connection from a node whose key satisfies `is_wanted`."""
        while not is_wanted(sender_key(link := self.attacker.accept(listener))):
            link.close()
        return link

    def dial_when_up(self, node):
        def attempt():
            with contextlib.suppress(ConnectionError):
                return self.attacker.dial(node)

        return e2e.wait_until(attempt, f"{node.name} listens", interval=0.001)

    def wait_for_log(self, node, text):
        e2e.wait_until(lambda: text in node.log(), f"{node.name} logs '{text}'")

    def assert_rejected(self, link):
        self.assertLessEqual(set(link.receive_until("reject")), {"authenticate", "reject"})


class OldClusterTest(AdmissionCase):
    """An empty node is to join a cluster that is too old for it. The test plays that cluster's member."""

    def test_it_runs_a_release_before_the_baseline(self):
        secret = secrets.token_hex(32)
        secret_key = peer.Key.of_secret(secret)
        self.begin(secret, size=0, settings=PATIENT)
        old, new = self.machines.nodes[:2]
        listener = self.enterContext(socket.create_server((old.rpc_host, old.rpc_port)))
        self.machines.join(new, "new", [old]).exit_expected = True
        with self.attacker.accept(listener) as link:
            link.send(link.authenticate(self.attacker.key, secret_key), peer.hello(1, old.name, old.rpc_port, 7, b"0.9.0"))
            self.assertEqual(new.wait(), 1)
        self.assertRegex(new.log(), "fatal error.*nobody runs release 0.9, .* first run release")


class AttackTest(AdmissionCase):
    def test_an_unauthenticated_peer_learns_only_a_public_key(self):
        secret = secrets.token_hex(32)
        secret_key = peer.Key.of_secret(secret)  # too slow to derive within a handshake's deadline
        node, *_ = self.begin(secret, settings=PATIENT)
        with self.attacker.dial(node) as link:
            link.send(link.authenticate(self.attacker.key))
            self.assertEqual(link.receive_until(), ["authenticate", "reject"])
        self.assertEqual(set(protobuf.fields(link.received[0][1])), {1, 2, 3}, "the versions and the member key")
        self.assertEqual(protobuf.fields(link.received[1][1]), {1: error_number("ERR_PEER_UNAUTHENTICATED")})
        self.wait_for_log(node, "unknown key, and no join token or cluster secret")

        with self.attacker.dial(node) as link:
            self.assertEqual(link.receive_until(), [], "a silent peer is told nothing, and is disconnected")

        # The same code gets in with the secret, so the rejections in this file aren't due to a mistake in peer.py.
        with self.attacker.dial(node) as link:
            link.send(link.authenticate(self.attacker.key, secret_key))
            self.assertEqual(link.receive_until("hello"), ["authenticate", "hello"])

    def test_no_message_of_an_unauthenticated_peer_stops_a_node_that_starts(self):
        first, _, victim = nodes = self.begin()
        cluster_id, victim_id = ids_of(victim)
        victim.stop()
        self.enable_authentication(first)
        removed = removal_notice(victim_id)
        as_member = peer.hello(ids_of(first)[1], first.name, first.rpc_port, cluster_id)
        as_joiner = peer.hello(UNKNOWN_ID, "mallory", 1)
        attacks = [[removed], [as_member, removed], [as_joiner, removed]]

        victim.start()
        rounds = 0
        while rounds < 3 or not e2e.accepts_write(victim):
            with contextlib.suppress(ConnectionError):
                for frames, authenticates in ((frames, flag) for frames in attacks for flag in (False, True)):
                    with self.attacker.dial(victim) as link:
                        link.send(*[link.authenticate(self.attacker.key)] * authenticates, *frames)
                        self.assert_rejected(link)
                rounds += 1
            victim.assert_alive()
        wait_for_members(nodes)

    def test_a_proof_cannot_be_replayed_on_another_connection_or_in_the_other_direction(self):
        first, second, absent = sorted(self.begin(secrets.token_hex(32), settings=PATIENT), key=ids_of)
        cluster_id, absent_id = ids_of(absent)
        claim = peer.hello(absent_id, absent.name, absent.rpc_port, cluster_id)
        listener = self.take_address(absent)

        signers = set()
        while len(signers) < 2:
            with self.attacker.accept(listener) as dialed:
                proofs = protobuf.fields(dialed.received[0][1])
                self.assertIn(4, proofs, "the member proves the secret")
                signers.add(protobuf.fields(proofs[3])[1])
                stolen = peer.handshake("authenticate", dialed.received[0][1])
                for node in (first, second):
                    with self.attacker.dial(node) as relayed:
                        relayed.send(stolen, claim)
                        self.assertEqual(relayed.receive_until(), [])
                    # The attacker's own key with the member's proof of the secret.
                    with self.attacker.dial(node) as mixed:
                        own = protobuf.fields(mixed.authenticate(self.attacker.key)[16:])[1]
                        mixed.send(peer.handshake("authenticate", own + protobuf.field(4, proofs[4])), claim)
                        self.assertEqual(mixed.receive_until(), [])
                # A reflection attack. It uses the attacker's member key, since a node rejects a peer that presents the node's own key.
                own = protobuf.fields(dialed.authenticate(self.attacker.key)[16:])[1]
                dialed.send(peer.handshake("authenticate", own + protobuf.field(4, proofs[4])), claim)
                self.assertEqual(dialed.receive_until(), ["authenticate"])
        e2e.wait_until_writable(first)

    def test_an_address_admits_until_the_policy_changes(self):
        # The member with the highest ID is the one that the others dial without a long pause.
        first, second, absent = sorted(self.begin(settings=PATIENT), key=ids_of)
        cluster_id, absent_id = ids_of(absent)
        listener = self.take_address(absent)
        with self.attacker.accept(listener) as link:
            link.send(link.authenticate(self.attacker.key), peer.hello(absent_id, absent.name, absent.rpc_port, cluster_id))
            self.assertIn("members", link.receive_until("members"), "this is what the policy leaves open")

            enabling = threading.Thread(target=self.enable_authentication, args=(first,))
            enabling.start()
            while (received := link.receive()) is not None and received[0] != "reject":
                link.send(peer.handshake("status", b""))  # keeps the connection alive
            enabling.join()
            self.assertEqual(link.received[-1][0], "reject")

        self.wait_for_log(second, "policy=credentials")
        for _ in range(4):
            with self.attacker.accept(listener) as link:
                link.send(link.authenticate(self.attacker.key), peer.hello(absent_id, absent.name, absent.rpc_port, cluster_id))
                self.assert_rejected(link)

    def test_an_address_admits_only_the_member_that_is_listed_there(self):
        _, other, absent = self.begin()
        cluster_id, other_id = ids_of(other)
        listener = self.take_address(absent)
        for claim in (peer.hello(other_id, other.name, other.rpc_port, cluster_id), peer.hello(UNKNOWN_ID, "mallory", 1)):
            with self.attacker.accept(listener) as link:
                link.send(link.authenticate(self.attacker.key), claim)
                self.assert_rejected(link)

    def test_a_member_that_missed_the_change_of_policy_admits_no_attacker(self):
        first, absent, stale = self.begin()
        cluster_id, absent_id = ids_of(absent)
        stale.stop()
        self.enable_authentication(first)
        listener = self.take_address(absent)

        stale.start()
        rounds_with_leader = 0
        while rounds_with_leader < 4:
            with self.attacker.accept(listener) as link:
                link.send(link.authenticate(self.attacker.key), peer.hello(absent_id, absent.name, absent.rpc_port, cluster_id))
                self.assert_rejected(link)
            rounds_with_leader += "policy=credentials" in stale.log()
        e2e.wait_until_writable(stale)

    def test_a_member_that_missed_the_change_of_policy_and_starts_alone_admits_no_attacker(self):
        first, absent, stale = self.begin()
        cluster_id, absent_id = ids_of(absent)
        stale.stop()
        self.enable_authentication(first)
        first.stop()
        listener = self.take_address(absent)

        stale.start()
        while "command=" not in stale.log():
            with self.attacker.accept(listener) as link:
                link.send(link.authenticate(self.attacker.key), peer.hello(absent_id, absent.name, absent.rpc_port, cluster_id))
                self.assert_rejected(link)

    def test_a_removed_key_does_not_fool_a_member_that_missed_the_removal(self):
        *informed, removed, stale = self.begin(size=5, settings=PATIENT)
        cluster_id, removed_id = ids_of(removed)
        stale_row, stale_key = (ids_of(stale)[1], stale, self.key_of(stale)), self.key_of(stale)
        stale.stop()
        key, listener = self.steal(removed)
        self.command(informed[0], "member", "remove", removed.name, "--force")

        for node in informed:  # so that the attacker is first
            node.pause()
        stale.start()
        with self.accept_from(listener, lambda sender: sender == stale_key) as link:
            link.send(link.authenticate(key), peer.hello(removed_id, removed.name, removed.rpc_port, cluster_id))
            self.assertIn("members", link.receive_until("members"), "the key is still in this member's files")
            link.send(forged_members([stale_row, (removed_id, removed, key.public)]), removal_notice(stale_row[0]))
            link.receive_until()
        for node in informed:
            node.resume()

        # The three could be the removed ones, so they don't outvote the attacker.
        wait_for_obstacle(stale, "peers_disagree")
        self.assertEqual(len(stale.cluster()["members"]), 5)
        listener.close()
        stale.stop()
        stale.start()
        wait_for_members([*informed, stale])
        e2e.wait_until_writable(stale)

    def test_a_dispute_outlasts_the_silence_of_the_informed_member(self):
        informed, other, removed, stale = self.begin(size=4, settings={**FAST, "rpc-timeout": 2000})
        cluster_id, removed_id = ids_of(removed)
        rows = [(ids_of(node)[1], node, self.key_of(node)) for node in (stale, removed, informed)]
        stale.stop()
        self.command(informed, "member", "remove", removed.name, "--force")
        key, listener = self.steal(removed, rows[1][2])
        other.stop()

        informed.pause()  # so that the attacker is first
        stale.start()
        with self.accept_from(listener, lambda sender: sender == rows[0][2]) as link:

            def stay_until(condition, what):
                e2e.wait_until(lambda: link.send(peer.handshake("status", b"")) or condition(), what)

            link.send(link.authenticate(key), peer.hello(removed_id, removed.name, removed.rpc_port, cluster_id), forged_members(rows[:2]))
            link.receive_until("members")
            informed.resume()
            stay_until(lambda: "contradict" in stale.log(), "the member trusts neither")
            informed.kill()
            link.send(forged_members(rows[:2]))
            for _ in range(6):  # the member reevaluates the attacker with each of its status messages
                link.send(peer.handshake("status", b""))
                self.assertIn(link.receive()[0], ("status", "last_seen"))
        self.assertEqual(len(stale.cluster()["members"]), 4, "it has not adopted the attacker's configuration")

    def test_a_learner_cannot_remove_the_voters(self):
        nodes = self.begin()
        learner = self.machines.nodes[3]
        token = self.command(nodes[0], "member", "add", peer_address(learner), "--learner").split()[-1]
        self.machines.join(learner, "learner", nodes, token)
        e2e.wait_until(lambda: all("learner" in [row["node_id"] for row in members(node)] for node in [*nodes, learner]), "it has joined")
        (cluster_id, learner_id), victims = ids_of(learner), {self.key_of(node): ids_of(node)[1] for node in nodes}
        key, listener = self.steal(learner)

        while victims:
            with self.accept_from(listener, lambda sender: sender in victims) as link:
                link.send(link.authenticate(key), peer.hello(learner_id, "learner", learner.rpc_port, cluster_id))
                if "members" in link.receive_until("members"):
                    link.send(forged_members([(learner_id, learner, key.public)]), removal_notice(victims.pop(sender_key(link))))
                    link.receive_until()
        for node in nodes:
            e2e.wait_until_writable(node)
            self.assertNotIn("was removed", node.log())

    def test_an_old_secret_does_not_fool_a_member_that_missed_the_rotation(self):
        old = secrets.token_hex(32)
        *informed, stale = nodes = self.begin(old, settings=PATIENT)
        (cluster_id, stale_id), old_key = ids_of(stale), peer.Key.of_secret(old)
        claims = [peer.hello(ids_of(node)[1], node.name, node.rpc_port, cluster_id) for node in informed]
        claims.append(peer.hello(UNKNOWN_ID, "mallory", 1))
        stale.stop()
        new = f"--cluster-secret-file={self.secret_file(secrets.token_hex(32))}"
        for node in informed:
            node.stop()
        for node in nodes:
            node.flags = [flag for flag in node.flags if "secret" not in flag] + [new]
        for node in informed:
            node.start()
        for node in informed:
            self.wait_for_log(node, "secret=new")

        for node in informed:  # so that the attacker is first
            node.pause()
        stale.start()
        for frames in ([removal_notice(stale_id)], *([claim] for claim in claims)):
            with self.dial_when_up(stale) as link:
                link.send(link.authenticate(self.attacker.key, old_key), *frames)
                self.assert_rejected(link)
        for node in informed:
            node.resume()
        e2e.wait_until_writable(stale)
        wait_for_members(nodes)

    def test_one_false_address_does_not_fool_a_node_that_etcdctl_has_added(self):
        *informed, absent = nodes = self.begin(settings=PATIENT)
        self.enable_authentication(informed[0])
        cluster_id, absent_id = ids_of(absent)
        known_keys, new = [self.key_of(node) for node in nodes], self.machines.nodes[3]
        added = self.command(informed[0], "etcdctl", "member", "add", "node-4", f"--peer-urls=http://{peer_address(new)}")
        new_id = int(added.split()[1], 16)
        listener = self.take_address(absent)

        for node in informed:  # so that the attacker is first
            node.pause()
        self.machines.join(new, "node-4", nodes)
        with self.accept_from(listener, lambda key: key not in known_keys) as link:
            rows = [(absent_id, absent, self.attacker.key.public), (new_id, new, sender_key(link))]
            link.send(link.authenticate(self.attacker.key), peer.hello(absent_id, absent.name, absent.rpc_port, cluster_id))
            link.send(forged_members(rows, unstarted=new), peer.handshake("last_seen", b""))
            link.receive_until("hello")
            for node in informed:
                node.resume()
            self.assertNotIn("members", link.receive_until())
        e2e.wait_until_writable(new)
        self.assertEqual(len(new.cluster()["members"]), 4)

    def test_a_key_that_gets_the_log_is_pinned_even_if_it_does_not_request_that(self):
        nodes = self.begin(secrets.token_hex(32))
        new, cluster_id = self.machines.nodes[3], ids_of(nodes[0])[0]
        added = self.command(nodes[0], "etcdctl", "member", "add", "node-4", f"--peer-urls=http://{peer_address(new)}")
        claim = peer.hello(int(added.split()[1], 16), "node-4", new.rpc_port, cluster_id)
        listener = self.enterContext(socket.create_server((new.rpc_host, new.rpc_port)))

        def gets_entries(key):
            with self.attacker.accept(listener) as link:
                link.send(link.authenticate(key), claim)
                if "hello" not in link.receive_until("hello"):
                    return False
                link.send(peer.handshake("last_seen", protobuf.field(2, protobuf.fields(link.received[-1][1])[3])))
                return "raft" in link.receive_until("raft")

        e2e.wait_until(lambda: gets_entries(self.attacker.key), "the first key gets entries")
        key_id = self.attacker.key.public[:16].hex()
        for node in nodes:
            e2e.wait_until(lambda: key_id in node.request("GET", "/v1/cluster/members").body.decode(), "it is pinned")
        self.assertFalse(any(gets_entries(peer.Key()) for _ in range(4)))

    def test_rejected_peers_that_never_disconnect_are_limited(self):
        (node,) = self.begin(secrets.token_hex(32), size=1, settings=PATIENT)
        before = len(os.listdir(f"/proc/{node.process.pid}/fd"))
        for _ in range(400):
            link = self.enterContext(self.attacker.dial(node))
            link.send(link.authenticate(self.attacker.key))
            link.receive_until("reject")
        self.assertLess(len(os.listdir(f"/proc/{node.process.pid}/fd")) - before, 140, "PEERS_UNAUTHENTICATED_MAX is 128")

    def test_a_hostile_name_is_rejected_even_with_the_secret(self):
        secret = secrets.token_hex(32)
        node, *_ = nodes = self.begin(secret, settings={**FAST, "rpc-timeout": 10000})  # also the handshake's deadline
        secret_key = peer.Key.of_secret(secret)
        for name in ("x;touch RAN", "x\x1b[8m", "", "-x", "x" * 256):
            with self.attacker.dial(node) as link:
                link.send(link.authenticate(self.attacker.key, secret_key))
                link.receive_until("hello")
                link.send(peer.hello(UNKNOWN_ID, name, 1))
                self.assertEqual(link.receive_until(), ["authenticate", "hello"])
        wait_for_members(nodes)

    def test_members_connect_while_idle_tls_connections_flood_them(self):
        first, second = self.begin(secrets.token_hex(32), size=2)
        stop, is_flooded = threading.Event(), threading.Event()

        def flood():
            held = collections.deque()
            while not stop.is_set():
                with contextlib.suppress(ConnectionError):
                    held.append(self.attacker.dial(first))
                if len(held) > 300:
                    is_flooded.set()
                    held.popleft().close()
            for link in held:
                link.close()

        second.stop()
        thread = threading.Thread(target=flood)
        thread.start()
        try:
            self.assertTrue(is_flooded.wait(e2e.WAIT_S))
            second.start()
            e2e.wait_until_writable(second)
        finally:
            stop.set()
            thread.join()


class PolicyTest(AdmissionCase):
    def join_without_settings(self, node, name, member, *flags):
        """Starts a node that doesn't have the cluster's secret."""
        settings, self.machines.settings = self.machines.settings, [f"--{name}={value}" for name, value in FAST.items()]
        self.machines.join(node, name, [member], *flags)
        self.machines.settings = settings
        return node

    def assert_join_fails(self, node, member):
        self.join_without_settings(node, "uninvited", member)
        stop_once_it_says(node, "no_credential", "See 'A node isn't admitted'")
        node.wipe()

    def restart_with_secret(self, node, secret):
        node.stop()
        node.flags = [flag for flag in node.flags if "secret" not in flag] + [f"--cluster-secret-file={self.secret_file(secret)}"]
        node.start()
        e2e.wait_until_writable(node)

    def is_admitted(self, node, secret):
        secret_key = peer.Key.of_secret(secret)  # too slow to derive within a handshake's deadline

        def verdict():
            """After a stall, the node closes the connection without one."""
            with contextlib.suppress(ConnectionError), self.attacker.dial(node) as link:
                link.send(link.authenticate(self.attacker.key, secret_key))
                return {"hello", "reject"} & set(link.receive_until("hello"))

        return "hello" in e2e.wait_until(verdict, f"{node.name} admits or rejects the secret")

    def test_a_join_request_without_credentials_is_rejected(self):
        nodes = self.begin()
        self.assert_join_fails(self.machines.nodes[3], nodes[0])
        wait_for_members(nodes)

    def test_a_member_without_the_secret_follows_the_policy_of_the_cluster(self):
        secret = secrets.token_hex(32)
        nodes = self.begin(secret)
        new, uninvited = self.machines.nodes[3:5]
        token = self.command(nodes[0], "member", "add", peer_address(new)).split()[-1]
        wait_for_members([*nodes, self.join_without_settings(new, "node-4", nodes[0], token)])

        self.assert_join_fails(uninvited, new)
        self.assertTrue(self.is_admitted(new, secret))

    def test_a_wiped_member_needs_a_token_once_there_are_users(self):
        first, second, wiped = nodes = self.begin()
        wiped.stop()
        wiped.wipe()
        wiped.start()
        e2e.wait_until_writable(wiped)
        e2e.wait_until(lambda: not wiped.cluster()["recovering"], "it has caught up")
        self.enable_authentication(first)
        for node in nodes:  # its new key was pinned
            node.stop()
        for node in nodes:
            node.start()
        e2e.wait_until_writable(wiped)

        wiped.stop()
        wiped.wipe()
        wiped.start()
        self.wait_for_log(wiped, REJECTED)
        self.assertIn("See 'A node isn't admitted'", wiped.log())

    def test_etcdctl_member_add_admits_the_first_key_at_the_url(self):
        nodes = self.begin()
        self.enable_authentication(nodes[0])
        new = self.machines.nodes[3]
        self.command(nodes[0], "etcdctl", "member", "add", "node-4", f"--peer-urls=http://{peer_address(new)}")
        wait_for_members([*nodes, self.machines.join(new, "node-4", nodes)])

        cluster_id, new_id = ids_of(new)
        listener = self.take_address(new)
        with self.attacker.accept(listener) as link:
            link.send(link.authenticate(self.attacker.key), peer.hello(new_id, new.name, new.rpc_port, cluster_id))
            self.assert_rejected(link)

    def test_a_rolling_restart_sets_the_secret_and_rotates_it(self):
        old, new = secrets.token_hex(32), secrets.token_hex(32)
        first, second, third = nodes = self.begin()
        self.restart_with_secret(first, old)
        for node in nodes:
            e2e.wait_until(lambda: self.is_admitted(node, old), "one member's secret becomes the cluster's")

        self.restart_with_secret(second, new)
        self.assertEqual([self.is_admitted(node, new) for node in nodes], [False] * 3)
        third.kill()  # a lost machine doesn't keep the old secret in effect
        self.restart_with_secret(first, new)
        for node in (first, second):
            e2e.wait_until(lambda: self.is_admitted(node, new), "the new secret takes effect")
            self.assertFalse(self.is_admitted(node, old))

    def test_a_majority_of_restored_members_forms_the_cluster(self):
        nodes = self.begin()
        backup = self.directory() / "backup"
        self.command(nodes[0], "backup", str(backup))
        for node in nodes:
            node.stop()
        for node in nodes[:2]:
            node.wipe()
            members = next(flag for flag in node.flags if flag.startswith("--cluster-config-path"))
            e2e.run(e2e.BINARY, "restore", backup, f"--id={node.name}", f"--data-dir={node.data_dir}", members)
            node.start()
        e2e.wait_until_writable(nodes[0])

    def test_a_member_that_was_removed_while_it_was_down_learns_of_it(self):
        first, second, away = self.begin()
        away.stop()
        self.command(first, "member", "remove", away.name)
        away.start()
        stop_once_it_says(away, "removed", "this member was removed from the cluster")
        wait_for_members([first, second])

    def test_a_member_that_was_away_while_the_others_were_replaced_can_be_replaced_too(self):
        *old, away = self.begin()
        away.stop()
        new = self.machines.nodes[3:6]
        for i, node in enumerate(new):
            token = self.command(old[0], "member", "add", peer_address(node), "--force").split()[-1]
            self.machines.join(node, f"new-{i + 1}", old, token)
            e2e.wait_until_writable(node)
        for node in old:
            self.command(new[0], "member", "remove", node.name)
            stop_once_it_says(node, "removed")

        away.start()
        wait_for_obstacle(away, "no_quorum")  # it can't tell the new members from attackers
        self.assertIn(b"or only cut off from it and still serving", away.request("GET", "/readyz").body)
        away.stop()
        away.wipe()
        token = self.command(new[0], "member", "replace", away.name, "--detach").split()[-1]
        self.machines.join(away, away.name, new, token)
        wait_for_members([*new, away])


if __name__ == "__main__":
    e2e.main()
