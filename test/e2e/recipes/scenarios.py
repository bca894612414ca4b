"""The scenarios for the recipes of docs/clients/index.md, which are the same in each language.

The recipes reach three nodes through a Spoiler, a proxy that drops the first response to each change of a key. Each scenario also
kills the cluster's leader. A recipe does its "work" by printing a line and reading one, so the scenario decides when it is done.
"""

import base64
import concurrent.futures
import contextlib
import fcntl
import itertools
import os
import selectors
import signal
import socket
import subprocess
import sys
import threading
import time
import unittest

from support import cluster as e2e
from support import tour

EXAMPLES = e2e.REPOSITORY / "examples"
# The short TTL is for scenarios in which leases expire. The other one is so long that a missing release fails the test.
SHORT_TTL, LONG_TTL = 12, 4 * e2e.WAIT_S
AWKWARD = """-a "b" \\ $(c) 'ü'"""


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def ask(cluster, path, **body):
    """Returns the response of any node."""

    def reply():
        for node in cluster.running():
            with contextlib.suppress(e2e.Unavailable):
                if (response := node.request("POST", f"/v3/{path}", body)).status == 200:
                    return response.json()

    return e2e.wait_until(reply, f"a response to {path}")


def contents(cluster, prefix=""):
    found = ask(cluster, "kv/range", key=encoded("\0"), range_end=encoded("\0")).get("kvs", [])
    pairs = ([base64.b64decode(kv.get(field, "")).decode() for field in ("key", "value")] for kv in found)
    return {key.removeprefix(prefix): value for key, value in pairs if key.startswith(prefix)}


class Spoiler(threading.Thread):
    """A proxy between the clients and the nodes. If keys or values have changed when a node sends data, it closes all connections
    instead, so the response to the change is lost. Each change is spoiled only once: a node dequeues a waiter when its connection
    closes, so the waiter would otherwise never stay queued."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.seen, self.spoiled = cluster, contents(cluster), []
        self.spoils, self.ended = True, False
        self.lock = threading.Lock()  # nothing gets through while a test holds it
        self.selector, self.others, self.servers, self.listeners = selectors.DefaultSelector(), {}, set(), {}
        for node in cluster.nodes:
            listener = socket.create_server(("127.0.0.1", 0))
            self.listeners[listener] = node
            self.selector.register(listener, selectors.EVENT_READ)
        self.endpoints = ",".join("127.0.0.1:%d" % listener.getsockname()[1] for listener in self.listeners)
        self.start()

    def run(self):
        while not self.ended:
            for ready, _ in self.selector.select(0.1):
                with self.lock:
                    if ready.fileobj in self.listeners:
                        self.accept(ready.fileobj)
                    elif ready.fileobj in self.others:
                        self.carry(ready.fileobj)

    def accept(self, listener):
        client, node = listener.accept()[0], self.listeners[listener]
        try:
            server = socket.create_connection((node.api_host, node.api_port))
        except OSError:
            return client.close()
        self.others.update({client: server, server: client})
        self.servers.add(server)
        for end in client, server:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.selector.register(end, selectors.EVENT_READ)

    def carry(self, end):
        try:
            if not (data := end.recv(65536)):
                return self.cut(end, self.others[end])
            if self.spoils and end in self.servers and (now := contents(self.cluster)) != self.seen:
                change, self.seen = (self.seen, now), now
                if change not in self.spoiled:
                    self.spoiled.append(change)
                    return self.cut(*self.others)
            self.others[end].sendall(data)
        except OSError:
            self.cut(end, self.others[end])

    def cut(self, *ends):
        for end in ends:
            self.selector.unregister(end)
            del self.others[end]
            self.servers.discard(end)
            end.close()

    def close(self):
        self.ended = True
        self.join()
        self.cut(*self.others)
        for one in *self.listeners, self.selector:
            one.close()


class Program:
    """A running recipe."""

    def __init__(self, command, environment, directory):
        self.out, self.err = directory / "out", directory / "err"
        with open(self.out, "w") as out, open(self.err, "w") as err:
            self.process = subprocess.Popen(
                command, env=environment, stdin=subprocess.PIPE, stdout=out, stderr=err, bufsize=0, start_new_session=True
            )
        e2e.kill_at_exit(self.process)

    def __str__(self):
        return f"{self.process.args} ({self.process.poll()}) printed:\n{self.out.read_text()}{self.err.read_text()[-2000:]}"

    def lines(self):
        return self.out.read_text().split("\n")[:-1]

    def last(self):
        return (self.lines() or [""])[-1]

    def says(self, beginning):
        """Waits until the last line begins like this, and returns the rest."""
        e2e.wait_until(lambda: self.process.poll() is not None or self.last().startswith(beginning), beginning)
        assert self.last().startswith(beginning), f"expected {beginning!r}: {self}"
        return self.last().removeprefix(beginning)

    def type(self, line=""):
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(f"{line}\n".encode())
        return self

    def ends(self, well=True):
        assert (self.process.wait(e2e.WAIT_S) == 0) == well, str(self)
        return self.lines()

    def kill(self):
        """Kills only the top-level process. No child may survive, because it could keep working or keep a lease alive."""
        assert self.process.poll() is None, str(self)
        self.process.kill()
        self.process.wait()
        alive = ["pgrep", "--runstates=D,R,S,T", f"--session={self.process.pid}"]
        e2e.wait_until(lambda: subprocess.run(alive, capture_output=True).returncode == 1, "all processes have exited", interval=0.1)

    def signal_all(self, number):
        """Signals the process group atomically. pkill would miss a child that is forked while it runs."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def close(self):
        self.signal_all(signal.SIGKILL)
        self.process.wait()
        self.process.stdin.close()


class Scenarios(tour.TestCase):
    languages = ()  # the programs of a scenario alternate between these
    commands = {}  # returns the command for a recipe, by language
    setting_up = threading.Lock()

    def prepare(self, language):
        tour.BUILD.mkdir(parents=True, exist_ok=True)
        with open(tour.BUILD / f"recipes-{language}.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if language == "python":
                # The client's own dependencies get the versions with which its tour runs.
                pins = tour.CLIENTS / "python/requirements.txt"
                install = ["bin/pip", "install", "--quiet", "--no-compile", "--requirement", "requirements.txt", "--constraint", pins]
                folder = self.prepared("recipes-python", [EXAMPLES / "python/requirements.txt"], [sys.executable, "-m", "venv", "."], install)
                return lambda name: [folder / "bin/python", "-X", f"pycache_prefix={folder}/cache", EXAMPLES / f"python/{name}.py"]
            if language == "go":
                self.program(["go", "build", "-buildvcs=false", "-o", tour.BUILD / "recipes-go", "."], EXAMPLES / "go", {})
                return lambda name: [tour.BUILD / "recipes-go", name]
            return lambda name: [EXAMPLES / f"{language}/{name}.sh"]

    def setUp(self):
        with self.setting_up:
            for language in set(self.languages) - set(self.commands):
                self.commands[language] = self.prepare(language)
            self.nodes = self.cluster(3).start()
        self.turns = itertools.cycle(self.languages)
        self.spoiler = Spoiler(self.nodes)
        self.addCleanup(self.spoiler.close)
        self.links = self.directory()
        (self.links / "coracle").symlink_to(e2e.BINARY)
        self.programs = []

    def tearDown(self):
        print(*self.programs, self.keys(), sep="\n")  # ./dev test shows this only after a failure
        self.assertTrue(self.spoiler.spoiled)

    def start(self, name, *arguments, ttl=LONG_TTL):
        environment = {"PATH": f"{self.links}:{os.environ['PATH']}", "CORACLE_ENDPOINTS": self.spoiler.endpoints, "TTL": str(ttl)}
        program = Program([*self.commands[next(self.turns)](name), *arguments], environment, self.directory())
        self.addCleanup(program.close)
        self.programs.append(program)
        return program

    def keys(self, prefix=""):
        return contents(self.nodes, prefix)

    def join(self, line, *arguments, **options):
        """Starts a recipe, and waits until it has joined the queue."""
        before = set(self.keys(line))
        program = self.start(*arguments, **options)
        e2e.wait_until(lambda: set(self.keys(line)) - before, f"a new key below {line}")
        return program

    def put(self, **values):
        puts = [{"request_put": {"key": encoded(f"config/{key}"), "value": encoded(value)}} for key, value in values.items()]
        return ask(self.nodes, "kv/txn", success=puts)["header"]["revision"]

    def kill_holder(self, program):
        """Kills the first program in the queue, and revokes its lease at once. A short TTL might expire too early on a busy
        machine."""
        found = ask(self.nodes, "kv/range", key=encoded("\0"), range_end=encoded("\0"), sort_target="CREATE")["kvs"]
        program.kill()
        ask(self.nodes, "lease/revoke", ID=next(kv["lease"] for kv in found if "lease" in kv))

    def kill_leader(self):
        leader = self.nodes.wait_for_leader()
        leader.kill()
        self.nodes.wait_for_leader(among=self.nodes.running())
        leader.start()

    @contextlib.contextmanager
    def compacted_meanwhile(self):
        """Disconnects the clients during the block, and compacts the block's changes before they reconnect."""
        with self.spoiler.lock:
            self.spoiler.cut(*self.spoiler.others)
            yield
            self.put(other="1")
            self.put(other="2")
            revision = ask(self.nodes, "kv/deleterange", key=encoded("config/other"))["header"]["revision"]
            ask(self.nodes, "kv/compaction", revision=revision)

    def wait_for_watches(self, count):
        def watches():
            return sum(node.metrics()["etcd_debugging_mvcc_watcher_total"] for node in self.nodes.nodes if node.cluster())

        e2e.wait_until(lambda: watches() >= count, "the watches have begun", interval=0.1)


class Together(Scenarios):
    """The scenarios in which programs must agree on the order of a queue."""

    def test_lock(self):
        killed = self.start("lock")
        tokens = [int(killed.says("token "))]
        robbed, last = (self.join("locks/report/", "lock") for _ in range(2))
        self.kill_leader()
        self.wait_for_watches(1)
        with self.compacted_meanwhile():
            self.assertEqual(robbed.lines() + last.lines(), [])
        self.kill_holder(killed)

        # A lost response may have cost a waiter its position, so either can be next.
        e2e.wait_until(lambda: robbed.lines() or last.lines(), "the next holder")
        robbed, last = (robbed, last) if robbed.lines() else (last, robbed)
        tokens.append(int(robbed.says("token ")))
        self.assertEqual(last.lines(), [])

        # The holder is paused, and loses the lock. It must not overwrite the next holder's report.
        robbed.signal_all(signal.SIGSTOP)
        line = ask(self.nodes, "kv/range", key=encoded("locks/report/"), range_end=encoded("locks/report0"), sort_target="CREATE")
        ask(self.nodes, "kv/deleterange", key=line["kvs"][0]["key"])
        tokens.append(int(last.says("token ")))
        last.type(AWKWARD).ends()
        robbed.type("stale").signal_all(signal.SIGCONT)
        robbed.ends(well=False)
        self.assertEqual(self.keys("report"), {"": AWKWARD})
        self.assertTrue(tokens[0] < tokens[1] < tokens[2], tokens)

    def test_jobs(self):
        self.start("jobs", "add", AWKWARD, AWKWARD).ends()
        killed = self.start("jobs", "work")
        self.assertEqual(killed.says("job "), AWKWARD)
        workers = [self.start("jobs", "work") for _ in range(2)]
        self.wait_for_watches(2)
        self.start("jobs", "add", "a", "a").ends()
        e2e.wait_until(lambda: any(worker.lines() for worker in workers), "one of the workers has won")
        self.start("jobs", "add", "b", "b").ends()
        self.assertCountEqual([worker.says("job ") for worker in workers], "ab")  # both work at once
        self.assertEqual(ask(self.nodes, "kv/range", key=encoded("jobs/claims/a"))["kvs"][0]["version"], "1")  # it wasn't reassigned
        self.kill_leader()
        self.kill_holder(killed)
        for number, worker in enumerate(workers):
            worker.type("\n".join([f"by {number}"] * 9))
        for name in "cda":  # the last one is there already
            self.start("jobs", "add", name, name).ends()
        e2e.wait_until(lambda: not self.keys("jobs/"), "all jobs are done")
        done = [(line.removeprefix("job "), f"by {number}") for number, worker in enumerate(workers) for line in worker.lines()]
        self.assertCountEqual([name for name, _ in done], [AWKWARD, *"abcd"])
        self.assertEqual(self.keys("results/"), dict(done))

    def test_semaphore(self):
        killed, second = self.join("restarts/", "semaphore"), self.join("restarts/", "semaphore")
        for holder in killed, second:  # until then, a lost response may cost them their positions
            holder.says("restarting")
        third, fourth = (self.join("restarts/", "semaphore") for _ in range(2))
        self.kill_leader()
        self.wait_for_watches(2)
        self.assertEqual(third.lines() + fourth.lines(), [])
        self.kill_holder(killed)
        third.says("restarting")
        self.assertEqual(fourth.lines(), [])
        second.type().ends()
        fourth.says("restarting")


class All(Together):
    def test_config(self):
        self.put(a="1", b="1")
        readers = [self.start("config") for _ in range(2)]

        def all_see(settings):
            for reader in readers:
                self.assertEqual(reader.says(f"settings: {settings}"), "")

        all_see("a=1 b=1")
        for value in "234":
            self.put(a=value, b=value)
        self.kill_leader()
        all_see("a=4 b=4")
        self.wait_for_watches(2)
        with self.compacted_meanwhile():
            self.put(a="5", b="5")
        all_see("a=5 b=5")
        self.spoiler.spoils = False  # now only the watch can report the change
        self.wait_for_watches(2)
        ask(self.nodes, "kv/deleterange", key=encoded("config/a"))
        all_see("b=5")
        for reader in readers:
            for line in reader.lines()[:-1]:
                self.assertRegex(line, r"^settings: a=(\d) b=\1( other=\d)?$")

    def test_election(self):
        first = self.start("election", "first:1", ttl=SHORT_TTL)
        first.says("leading")
        second = self.join("scheduler/", "election", "second:1", ttl=SHORT_TTL)
        self.kill_leader()
        time.sleep(SHORT_TTL + 1)  # only renewals can keep the leases for so long
        self.assertEqual(second.lines(), [])
        self.assertCountEqual(self.keys("scheduler/").values(), ["first:1", "second:1"])
        first.kill()
        second.says("leading")
        self.assertEqual(list(self.keys("scheduler/").values()), ["second:1"])
        with self.spoiler.lock:  # a leader that reaches no node must stop by itself
            second.ends(well=False)

    def test_discovery(self):
        follower = self.start("discovery", "follow")
        killed, paused = (self.start("discovery", "register", address, ttl=SHORT_TTL) for address in ("a:1", "b:1"))
        follower.says("instances: a:1 b:1")
        self.kill_leader()
        killed.kill()
        # Only the top-level process is paused. A child of the shell may be exiting, and a coverage build then holds a file lock for which
        # every other `coracle` would wait.
        paused.process.send_signal(signal.SIGSTOP)
        e2e.wait_until(lambda: follower.last() == "instances:", "both are gone")
        paused.process.send_signal(signal.SIGCONT)
        follower.says("instances: b:1")

    def test_counter(self):
        orders = [[AWKWARD, *(f"{name}{i}" for i in range(5))] for name in "abc"]
        killed, *others = (self.start("counter", *own) for own in orders)
        e2e.wait_until(lambda: self.keys("invoices/of/"), "the first number")
        killed.signal_all(signal.SIGKILL)
        self.kill_leader()
        printed = [line for program in (*others, self.start("counter", *orders[0])) for line in program.ends()] + killed.lines()
        numbers = self.keys("invoices/of/")
        self.assertEqual(set(printed), {f"{order} {number}" for order, number in numbers.items()})
        self.assertEqual(sorted(map(int, numbers.values())), list(range(1, 17)))
        self.assertEqual(self.keys("invoices/last"), {"": "16"})

        trap = self.directory() / "trap"
        ask(self.nodes, "kv/put", key=encoded("invoices/last"), value=encoded(f"TTL[$(touch {trap})]"))  # bash would run this in arithmetic
        self.start("counter", "next").ends(well=False)
        self.assertFalse(trap.exists())

    def test_migration(self):
        killed = self.start("migration")
        killed.says("create the table")
        others = [self.join("locks/schema/", "migration").type() for _ in range(2)]
        killed.type().says("add the index")
        self.kill_leader()
        self.assertEqual([other.lines() for other in others], [[], []])
        self.kill_holder(killed)
        self.assertCountEqual([other.ends() for other in others], [["add the index", "up to date"], ["up to date"]])
        self.assertEqual(self.keys("schema/"), {"version": "2"})

    def test_once(self):
        machines = [self.start("once", "monday").type() for _ in range(3)]
        self.kill_leader()
        self.assertCountEqual([machine.ends() for machine in machines], [["sending"], *[["another process sends it"]] * 2])
        killed = self.start("once", "tuesday")
        killed.says("sending")
        killed.kill()
        self.assertEqual(self.start("once", "tuesday").ends(), ["another process sends it"])

    def test_shards(self):
        killed = self.start("shards")
        killed.says("shards: 0 1 2 3 4 5")
        second = self.start("shards")
        second.says("shards: 1 3 5")  # until then, a lost response may cost it its position
        third = self.start("shards")
        for worker, shards in (killed, "0 3"), (second, "1 4"), (third, "2 5"):
            worker.says(f"shards: {shards}")
        self.kill_leader()
        self.kill_holder(killed)
        second.says("shards: 0 2 4")
        third.says("shards: 1 3 5")


class AtOnce(unittest.TestSuite):
    """Runs two scenarios at a time, since some wait a long time for leases to expire."""

    def run(self, result):
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda test: test(result), self))
        return result


def main():
    unittest.defaultTestLoader.suiteClass = AtOnce
    e2e.main()
