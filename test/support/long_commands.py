"""The commands that run for long, and the events that they meet. Each command must continue correctly, or exit with a message.

A scenario starts all commands of the table COMMANDS on one cluster with authentication, and lets some of the EVENTS happen. Then each command has to
prove that it still works: the test does something that the command must react to. To cover a new command, add a row to COMMANDS.
"""

import base64
import collections
import contextlib
import itertools
import os
import re
import select
import shutil
import socket
import subprocess
import threading
import time

from support import cluster as e2e
from support.archiver import encoded
from support.mirrors import wait_until_serving
from support.terminal import FullScreen

USER = "root:secret"
LONG_TTL_S = 3600  # such a lease isn't renewed during a scenario, so a renewal can't be what reveals a lost lock
SHORT_TTL_S = 9
TOKEN_TTL_S = 2


def responds(node):
    with contextlib.suppress(e2e.Unavailable):
        return node.request("GET", "/livez") is not None


class Gate(threading.Thread):
    """A TCP proxy in front of each node. While it is closed, the commands are disconnected, but the test can still use the cluster."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.listeners = {socket.create_server(("127.0.0.1", 0)): node for node in nodes}
        self.endpoints = ["%s:%d" % listener.getsockname() for listener in self.listeners]
        self.other_end, self.lock = {}, threading.Lock()
        self.is_open = self.runs = True
        self.start()

    def run(self):
        while self.runs:
            with self.lock:
                for end in select.select([*self.listeners, *self.other_end], [], [], 0)[0]:
                    if end in self.listeners:
                        self.accept(end)
                    elif end in self.other_end:
                        self.forward(end)
                ends = [*self.listeners, *self.other_end]
            with contextlib.suppress(OSError, ValueError):  # the gate has just been closed
                select.select(ends, [], [], 0.1)

    def accept(self, listener):
        client, node = listener.accept()[0], self.listeners[listener]
        with contextlib.suppress(OSError):
            if self.is_open:
                server = socket.create_connection((node.api_host, node.api_port))
                self.other_end |= {client: server, server: client}
                return
        client.close()

    def forward(self, end):
        with contextlib.suppress(OSError):
            if data := end.recv(65536):
                self.other_end[end].sendall(data)
                return
        for one in end, self.other_end[end]:
            del self.other_end[one]
            one.close()

    @contextlib.contextmanager
    def closed(self):
        with self.lock:
            self.is_open = False
            while self.other_end:
                self.other_end.popitem()[0].close()
        yield
        self.is_open = True

    def end(self):
        self.runs = False
        self.join()
        for end in [*self.listeners, *self.other_end]:
            end.close()


class Store:
    """The test's own client of some nodes. It repeats a request until it succeeds, so its requests are idempotent."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.lease_ids = itertools.count(1)

    def call(self, path, harmless=None, **body):
        """`harmless` is part of an error that counts as success."""

        def attempt():
            for node in self.nodes:
                with contextlib.suppress(e2e.Unavailable):
                    response = node.request("POST", f"/v3/{path}", body)
                    if response.status == 200 or (harmless is not None and harmless in response.body.decode()):
                        return response
            return None

        return e2e.wait_until(attempt, f"{path} succeeds with {body}").json()

    def create(self, key, value="", lease=0):
        is_new = {"key": encoded(key), "target": "CREATE", "create_revision": 0}
        self.call("kv/txn", compare=[is_new], success=[{"request_put": {"key": encoded(key), "value": encoded(value), "lease": lease}}])

    def delete(self, key):
        self.call("kv/deleterange", key=encoded(key))

    def keys(self, name):
        """Returns the keys below `name`, oldest first."""
        found = self.call("kv/range", key=encoded(f"{name}/"), range_end=encoded(f"{name}0"), sort_target="CREATE", sort_order="ASCEND")
        return [base64.b64decode(kv["key"]).decode() for kv in found.get("kvs", [])]

    def grant(self, ttl_s):
        lease = next(self.lease_ids)
        self.call("lease/grant", harmless="already exists", ID=lease, TTL=ttl_s)
        return lease

    def remaining_s(self, lease):
        """Returns a negative number if the lease doesn't exist."""
        return int(self.call("lease/timetolive", ID=lease).get("TTL", 0))

    def enqueue(self, name, value=""):
        """Enters the queue of a lock or an election, as another client would. Returns the key."""
        lease = self.grant(LONG_TTL_S)
        self.create(f"{name}/{lease:x}", value, lease)
        return f"{name}/{lease:x}"

    def compact(self):
        """Compacts beyond the revision at which any watch could resume."""
        for _ in range(2):
            revision = self.call("kv/put", key=encoded("filler"))["header"]["revision"]
        self.call("kv/compaction", harmless="compacted", revision=revision)


# ---- the commands ----


class Command:
    """A running command. In `words`, {name} stands for a name that no other command uses. The scenario calls the steps below for all commands."""

    def __init__(self, scenario, number, words):
        self.scenario, self.test, self.store = scenario, scenario.test, scenario.store
        self.name, self.words, self.directory = f"command-{number}", words, self.test.directory()
        # Some commands are connected to the leader, and some to followers.
        endpoints = collections.deque(scenario.gate.endpoints)
        endpoints.rotate(number)
        self.connection = [f"--endpoints={','.join(endpoints)}", f"--user={USER}"]

    def start(self):
        self.launch()

    def wait_until_started(self):
        raise NotImplementedError

    def change(self):
        """Changes what the command looks at. The command may be disconnected."""

    def wait_until_current(self):
        """Waits until the command has reacted to the changes so far, or has exited."""

    def change_after_backup(self):
        """Does something that a restore or a fork is about to undo."""

    def prove(self):
        """Fails unless the command still works, or has exited with a good reason."""
        raise NotImplementedError

    def launch(self, typed="", **fields):
        words, _, child = self.words.format(name=self.name, **fields).partition(" -- ")
        command = [e2e.BINARY, *words.split(), *self.connection, *(["--", "sh", "-c", child] if child else [])]
        with open(self.directory / "stdout", "w") as stdout, open(self.directory / "stderr", "w") as stderr:
            self.process = subprocess.Popen(command, env=e2e.clean_environment(), stdin=subprocess.PIPE, stdout=stdout, stderr=stderr)
        for clean_up in self.process.stdin.close, self.process.wait, self.process.kill:
            self.test.addCleanup(clean_up)
        os.write(self.process.stdin.fileno(), typed.encode())

    def output(self):
        return (self.directory / "stdout").read_text()

    def errors(self):
        return (self.directory / "stderr").read_text()

    def has_exited(self):
        return self.process.poll() is not None

    def describe(self):
        return f"`{self.words}` ({type(self).__name__}), exit code {self.process.poll()}\n{self.output()[-1000:]}{self.errors()[-2000:]}"

    def wait_until(self, condition, what, interval=0.1):
        """Returns False if the command exits first."""
        try:
            e2e.wait_until(lambda: condition() or self.has_exited(), what, interval=interval)
        except e2e.TimedOut as error:
            raise e2e.TimedOut(f"{error}\n{self.describe()}") from None
        return not self.has_exited()

    def assert_reaches(self, condition, what, **named):
        self.test.assertTrue(self.wait_until(condition, what, **named), f"it has exited before: {what}\n{self.describe()}")

    def assert_fails_with(self, pattern):
        self.wait_until(lambda: False, "the command exits")
        self.test.assertNotEqual(self.process.returncode, 0, self.describe())
        self.test.assertRegex(self.errors(), pattern, self.describe())


class Holder(Command):
    """Holds a lock or a leadership. It must keep it for as long as its key is the first in the queue, and no longer."""

    def wait_until_started(self):
        self.assert_reaches(self.output, "it holds the lock")
        self.key = self.store.keys(self.name)[-1]

    def prove(self):
        if self.store.keys(self.name)[:1] == [self.key]:
            self.test.assertFalse(self.has_exited(), self.describe())
            self.store.delete(self.key)
        self.assert_fails_with("was lost")


class DeposedHolder(Holder):
    """Its key is deleted during the first event."""

    def change(self):
        self.store.delete(self.key)

    def wait_until_current(self):
        self.wait_until(lambda: self.key in self.store.keys(self.name), "it notices the deletion")


class Waiter(Holder):
    """Waits behind another client, which releases the lock after the events."""

    def start(self):
        self.predecessor = self.store.enqueue(self.name)
        self.launch()

    def wait_until_started(self):
        self.assert_reaches(lambda: len(self.store.keys(self.name)) == 2, "it waits for the lock")

    def take_over(self):
        self.test.assertEqual(self.output(), "", self.describe())
        self.store.delete(self.predecessor)
        super().wait_until_started()
        self.predecessor = None

    def prove(self):
        if self.predecessor is not None:
            self.take_over()
        super().prove()


class Successor(Waiter):
    """Gets the lock after the backup. The restore brings the earlier holder back, and leaves this command's key behind it in the queue."""

    def change_after_backup(self):
        if self.predecessor is not None:
            self.take_over()


class Renewer(Command):
    """Renews a lease. On a slow machine, an event may outlast the lease, and the command must then say so."""

    def start(self):
        self.lease = self.store.grant(SHORT_TTL_S)
        self.launch(lease=f"{self.lease:x}")

    def wait_until_started(self):
        self.wait_until(self.output, "it renews the lease")

    def is_renewed(self):
        before, self.remaining_s = self.remaining_s, self.store.remaining_s(self.lease)
        return self.remaining_s > before

    def prove(self):
        self.remaining_s = SHORT_TTL_S
        if self.wait_until(self.is_renewed, "the lease is renewed"):
            return
        self.test.assertLess(self.store.remaining_s(self.lease), 0, self.describe())
        self.test.assertRegex(self.output() + self.errors(), "expired|not found")


class RenewingHolder(Renewer):
    def start(self):
        self.launch()

    def wait_until_started(self):
        self.assert_reaches(self.output, "it holds the lock")
        self.lease = int(self.output().split()[0].rpartition("/")[2], 16)

    def prove(self):
        self.remaining_s = SHORT_TTL_S
        if not self.wait_until(self.is_renewed, "the lease is renewed"):
            self.assert_fails_with("its lease couldn't be renewed")


class Instance(Command):
    """Keeps a key registered, whatever happens. It never exits."""

    def wait_until_current(self):
        self.assert_reaches(lambda: self.store.keys(self.name), "its key is there")

    wait_until_started = wait_until_current

    def change(self):
        self.store.delete(f"{self.name}/instance")

    change_after_backup = change

    def prove(self):
        self.wait_until_current()
        self.change()
        self.wait_until_current()


class Listener(Command):
    """Prints the leaders of an election. As the first row of the table, it sees two leaders with the same revision if a restore keeps the revisions."""

    def start(self):
        self.leaders = (f"leader-{number}." for number in itertools.count())
        self.key = self.store.enqueue(self.name)
        self.change()
        self.launch()

    def change(self):
        self.leader = next(self.leaders)
        self.store.call("kv/put", key=encoded(self.key), value=encoded(self.leader), ignore_lease=True)

    def wait_until_current(self):
        self.assert_reaches(lambda: self.output().endswith(f"{self.leader}\n"), f"it prints {self.leader}")

    wait_until_started = wait_until_current

    def prove(self):
        self.wait_until_current()
        self.leader = next(self.leaders)
        self.store.enqueue(self.name, self.leader)
        self.store.delete(self.key)
        self.wait_until_current()


class Follower(Command):
    """Follows the changes of keys. It must get each of them, and must stop once the cluster has lost changes that it got."""

    # What it says if it stops after a restore or a fork, and after a compaction. None means that it must continue.
    AFTER_RESTORE = "was restored or replaced|was compacted"
    AFTER_COMPACTION = "was compacted"

    def start(self):
        self.written = []
        self.launch(typed=f"watch {self.name}/ --prefix\n", **self.prepare())

    def prepare(self):
        return {}

    def wait_until_started(self):
        """A write may come before the watch exists."""
        numbers = itertools.count()
        self.assert_reaches(lambda: self.store.create(f"{self.name}/probe-{next(numbers)}") or "probe" in self.output(), "it watches")

    def change(self):
        self.written.append(f"{self.name}/change-{len(self.written)}")
        self.store.create(self.written[-1], "value")

    def received(self):
        return re.findall(rf"{self.name}/change-\d+", self.output())

    def wait_until_current(self):
        self.wait_until(lambda: self.received() == self.written, f"it has {self.written}")

    def prove(self):
        self.change()
        if self.scenario.has_lost_writes:
            self.assert_fails_with(self.AFTER_RESTORE)
        else:
            self.wait_until_current()
            if self.has_exited():
                self.test.assertTrue(self.AFTER_COMPACTION and self.scenario.has_resumed_after_compaction, self.describe())
                self.assert_fails_with(self.AFTER_COMPACTION)
        received = self.received()
        self.test.assertEqual(received, self.written[: len(received)], self.describe())


class EtcdctlMirror(Follower):
    def prepare(self):
        node = wait_until_serving(self.test.cluster(1).start().nodes[0])
        self.destination = Store([node])
        return {"destination": node.endpoint()}

    def wait_until_started(self):
        self.change()
        self.wait_until_current()

    def received(self):
        return sorted(self.destination.keys(self.name))


class Mirror(EtcdctlMirror):
    AFTER_RESTORE = "--accept-source"
    AFTER_COMPACTION = None  # it copies all keys again


class Archiver(Follower):
    AFTER_RESTORE = "--new-timeline=2"
    AFTER_COMPACTION = None  # it takes a new base backup

    def prepare(self):
        return {"target": self.directory / "archive"}

    def wait_until_started(self):
        self.assert_reaches(lambda: "base backup completed" in self.errors(), "the archive can be restored")

    def received(self):
        return e2e.coracle("get", f"{self.name}/", "--prefix", "--keys-only", f"--archive={self.directory / 'archive'}").stdout.split()


class Top(Command):
    def start(self):
        self.screen = FullScreen(self.test, *self.words.split(), *self.connection)
        self.screen.resize(100, lines=200)
        self.process = self.screen.process

    def describe(self):
        return f"top, exit code {self.process.poll()}\n{self.screen.screen()}"

    def wait_until_started(self):
        self.screen.wait_for("q quit")

    def prove(self):
        def shows_new_load():
            self.store.create("after/events/key")
            return "after/events/" in self.screen.screen() and "Not current" not in self.screen.screen()

        self.assert_reaches(shows_new_load, "it shows the new load")


CHILD = "echo running; exec sleep 3600"
COMMANDS = [
    (Listener, "elect {name} --listen"),
    (Listener, "etcdctl elect {name} --listen"),
    *itertools.product(
        [Holder, DeposedHolder, Waiter, Successor],
        [
            f"lock {{name}} --ttl={LONG_TTL_S} -- {CHILD}",
            f"elect {{name}} me --ttl={LONG_TTL_S}",
            f"etcdctl lock {{name}} --ttl={LONG_TTL_S}",
            "etcdctl elect {name} me",
        ],
    ),
    (RenewingHolder, f"lock {{name}} --ttl={SHORT_TTL_S}"),
    (Renewer, "lease keepalive {lease}"),
    (Renewer, "etcdctl lease keep-alive {lease}"),
    (Instance, f"register {{name}}/instance address --ttl={LONG_TTL_S}"),
    (Follower, "watch {name}/ --prefix"),
    (Follower, "watch {name}/ --prefix -- echo $CORACLE_WATCH_KEY"),
    (Follower, "etcdctl watch {name}/ --prefix"),
    (Follower, "etcdctl watch --interactive"),
    (EtcdctlMirror, "etcdctl make-mirror {destination} --prefix={name}/"),
    (Mirror, "mirror {destination}"),
    (Archiver, "archive {target}"),
    (Top, "top prefixes"),
]


# ---- the events ----


class Scenario:
    def __init__(self, test, events):
        self.test, self.events = test, events
        self.has_lost_writes = False
        self.has_resumed_after_compaction = "compaction_while_disconnected" in events or "compaction" in events[:-1]

        password = test.directory() / "password"
        password.touch(0o600)
        password.write_text(USER.partition(":")[2])
        settings = {"election-timeout": 500, "heartbeat": 100, "bcrypt-cost": 4, "root-password-file": password}
        if "expired_token" in events:
            settings["auth-token-ttl"] = TOKEN_TTL_S
        self.cluster = test.cluster(3, settings)
        for node in self.cluster.nodes:
            node.user = USER
        self.cluster.start().wait_until_writable()
        self.store, self.gate = Store(self.cluster.nodes), Gate(self.cluster.nodes)
        test.addCleanup(self.gate.end)
        self.commands = [kind(self, number, words) for number, (kind, words) in enumerate(COMMANDS)]

    def run(self):
        self.each("start")
        self.each("wait_until_started")
        for event in self.events:
            getattr(self, event)()
        for command in self.commands:
            with self.test.subTest(command=command.words, role=type(command).__name__):
                command.prove()

    def each(self, step):
        for command in self.commands:
            getattr(command, step)()

    def compaction(self):
        self.each("change")
        self.each("wait_until_current")
        self.store.compact()

    def compaction_while_disconnected(self):
        with self.gate.closed():
            self.each("change")
            self.store.compact()

    def restart(self):
        nodes = self.cluster.running()
        for node in nodes:
            e2e.wait_until(lambda: responds(node), f"{node.name} has started, and so handles SIGTERM")
            self.test.assertEqual(node.stop(), 0)
        for node in nodes:
            node.start()
        self.each("change")

    def new_leader(self):
        leader = self.cluster.wait_for_leader()
        leader.kill()
        if self.cluster.running():
            self.each("change")
        leader.start()  # it lags at first
        self.each("change")

    def expired_token(self):
        """A token expires only while it isn't used. Then the commands reconnect with it."""

        def newer_token_expires():
            node = self.cluster.wait_for_leader()
            token = self.store.call("auth/authenticate", **dict(zip(["name", "password"], USER.split(":"))))["token"]
            time.sleep(TOKEN_TTL_S + 1)
            with e2e.Client(node.api_host, node.api_port) as client:
                return b"invalid auth token" in client.request("POST", "/v3/kv/range", {"key": encoded("any")}, {"Authorization": token}).body

        with self.gate.closed():
            self.each("change")
            e2e.wait_until(newer_token_expires, "the commands' tokens have expired")

    @contextlib.contextmanager
    def losing_writes(self):
        """Lets the commands see writes, and stops the nodes. The caller starts nodes that lack these writes."""
        self.each("change")
        self.each("wait_until_current")
        self.each("change_after_backup")
        with self.gate.closed():
            for node in self.cluster.nodes:
                node.end()
            yield
            self.has_lost_writes = True
            self.each("change")

    def restore(self, *flags):
        backup = self.test.directory() / "backup"
        e2e.wait_until(lambda: e2e.coracle("backup", backup, f"--endpoints={self.cluster.endpoints()}", f"--user={USER}").returncode == 0, "a backup")
        with self.losing_writes():
            for node in self.cluster.nodes:
                shutil.rmtree(node.data)
                e2e.run(e2e.BINARY, "restore", backup, *flags, *node.command()[2:])
            self.cluster.start()

    def restore_with_old_revisions(self):
        self.restore("--keep-revisions")

    def fork(self):
        e2e.wait_until(lambda: all(map(e2e.accepts_write, self.cluster.nodes)), "all nodes have the writes so far")
        survivor = self.cluster.followers()[0]
        self.test.assertEqual(survivor.stop(), 0)
        with self.losing_writes():
            survivor.flags.append("--force-new-cluster")
            survivor.start()
            survivor.flags.pop()


EVENTS = ["compaction", "compaction_while_disconnected", "restart", "new_leader", "expired_token", "restore", "restore_with_old_revisions", "fork"]


def add_scenarios(test_class, scenarios):
    """Adds a test for each list of events."""
    for events in scenarios:
        setattr(test_class, f"test_{'_then_'.join(events)}", lambda test, events=events: Scenario(test, events).run())
