"""Tests real nodes under faults. Each node has its own network namespace, and a disk that loses unsynced writes. `./dev chaos`
runs it.

    ./dev chaos [--minutes N | --rounds N] [--seed S] [--nodes 1|3|5] [--witness] [--faults A,B,...]
                [--plain] [--clients N] [--mutant NAME] [--json] [--keep]

  --minutes N   duration (2); the last checkpoint may take longer
  --rounds N    number of rounds, instead of a duration
  --seed S      seed for faults and clients. Timing depends on the machine, so a seed repeats the actions, but not always the
                result
  --nodes N     1, 3 or 5 (3)
  --witness     the last node is a witness: 2 + 1, or 4 + 1 with --nodes 5
  --faults ...  only these kinds; --list-faults lists them
  --plain       uses ordinary disks, and needs no root. The faults are kill, pause, wipe and, only as root, partition
  --clients N   number of clients, each with one request at a time (16)
  --mutant NAME runs a server with this bug (test/sim/mutant.h); needs the build of ./dev chaos
  --json        prints one JSON object to stdout at the end, and progress to stderr
  --keep        keeps logs, traces and durable data after a clean run, too

Rounds of faults run under load. Every few rounds there is a checkpoint: the faults end, and the cluster must serve through every
node. The history of all client operations since the last checkpoint must be linearizable, according to two checkers
(test/support/history.py and the simulator's). Every node must return this state, revisions must continue where they were, keys of
earlier checkpoints must be unchanged, and all nodes must have the same apply hash.

With --plain, the faults also end every few rounds, but the only checkpoint is at the end, and uses only the first checker.

Exit code: 0 clean, 1 can't run here, 2 usage, 3 correctness (a wrong response), 4 liveness (no service in time), 5 a node exited
unexpectedly.
Environment: CORACLE_BINARY, CORACLE_LOSSYFS, CORACLE_CHAOS_JUDGE (paths of binaries).
"""

import argparse
import collections
import json
import math
import os
import pathlib
import random
import signal
import subprocess
import sys
import time

import judges
from support import cluster as e2e
from support import lossy, workload
from support import nemesis as chaos
from support.history import ABSENT, GET, PUT, Operation
from support.workload import Keys, Worker

CLEAN, CANT_RUN, USAGE, CORRECTNESS, LIVENESS, CRASH = 0, 1, 2, 3, 4, 5
WORDS = {CLEAN: "clean", CORRECTNESS: "correctness", LIVENESS: "liveness", CRASH: "crash"}

ROUNDS_A_CHECKPOINT = 8
PLAIN_ROUNDS_A_HEALING = 10
PLAIN_ROUNDS_A_WIPE = 2 * PLAIN_ROUNDS_A_HEALING  # a disk is wiped only while all nodes run
# Large enough that every few checkpoints, history exceeds its budget and segments roll over.
VALUE_BYTES = (0, 0, 100, 2000, 20000, 60000)
OLD_KEYS_MAX = 2000  # keys remembered from earlier checkpoints
OLD_KEYS_READ = 60  # number of them that each checkpoint reads


class Run:
    def __init__(self, options):
        self.options = options
        self.rng = random.Random(options.seed)
        self.began = time.monotonic()
        self.rounds = self.checkpoints = 0
        self.operations = self.puts = self.unknown = self.succeeded_before = 0
        self.failures = collections.Counter()
        self.old = {}  # by key: its value at its checkpoint
        self.newest_revision = self.history_bytes = self.compactions = 0
        self.workers, self.history = [], []
        self.cluster = self.network = self.nemesis = None

    def say(self, text):
        print(text, file=sys.stderr if self.options.json else sys.stdout, flush=True)

    def seconds(self):
        return time.monotonic() - self.began

    # ---- clients ----

    def start_clients(self):
        self.keys = Keys(f"c{self.checkpoints}-")
        value_bytes = workload.VALUE_BYTES if self.options.plain else VALUE_BYTES
        self.workers = [Worker(i, self.cluster.data_nodes, self.keys, self.rng.random(), value_bytes) for i in range(self.options.clients)]
        for worker in self.workers:
            worker.start()

    def stop_clients(self):
        for worker in self.workers:
            worker.stopping = True
        for worker in self.workers:
            worker.join(e2e.WAIT_S)
        self.check_workers()

    def check_workers(self):
        for worker in self.workers:
            if worker.error is not None:
                raise chaos.Broken(f"{worker.name} got an invalid response: {worker.error!r}") from worker.error

    def succeeded(self):
        self.check_workers()
        return sum(worker.succeeded for worker in self.workers)

    def linger(self):
        """Waits for the length of a round, or until the clients have done enough."""
        before, deadline = self.succeeded(), time.monotonic() + chaos.ROUND_S
        while time.monotonic() < deadline and self.succeeded() - before <= 200:
            time.sleep(0.02)

    def serve(self, count):
        """Waits until the clients have received `count` more responses. Only a complete stall fails, since the machine may be
        slow."""
        goal = self.succeeded() + count
        while (before := self.succeeded()) < goal:
            e2e.wait_until(lambda: self.cluster.assert_alive() or self.succeeded() > before, "clients are served", interval=0.1)

    # ---- checkpoints ----

    def inject_into_healthy_cluster(self):
        if self.options.witness and "away" in self.options.faults and self.checkpoints % 2 == 0:
            self.nemesis.lose_disk_while_one_is_away(self.serve)
        self.nemesis.careful_fault()

    def checkpoint(self, response_count):
        """Stops the clients after that many further responses, and checks what they saw. The faults must have ended."""
        before = self.succeeded()
        e2e.wait_until(lambda: self.succeeded() >= before + response_count, "clients are served again")
        self.stop_clients()
        self.history = [operation for worker in self.workers for operation in worker.operations]
        self.history += self.read_everything()
        self.read_old_keys()
        self.status = self.cluster.wait_until_equal(self.cluster.data_nodes)[0]
        if self.options.witness:
            self.check_witness(self.cluster.witness)
        self.judge()
        self.remember()
        self.look_for_compaction()
        self.checkpoints += 1
        self.progress()

    def check_witness(self, witness):
        """The witness must have caught up, and must not have sent its empty state to any member."""

        def caught_up():
            witness.assert_alive()
            status = witness.cluster()
            return status and not status["recovering"] and status["commit_index"] >= self.status["applied_index"]

        e2e.wait_until(caught_up, "the witness has the complete log")
        response = witness.request("GET", "/v1/data/are-you-there")
        if response.status in (200, 404):
            raise chaos.Broken(f"the witness served a read: {response}")
        if "creating snapshot" in witness.log():
            raise chaos.Broken("the witness created a snapshot of its own")

    def read(self, client, key, node):
        def reply():
            try:
                response = client.get(key)
            except e2e.Unavailable as error:
                node.assert_alive()
                if self.options.plain:
                    raise chaos.Broken(f"{node.name} doesn't respond after the faults: {error}") from error
                return None
            return response if response.status in (200, 404) else None

        response = e2e.wait_until(reply, f"{key} through {node.name}")
        return response.json()["v"] if response.status == 200 else ABSENT

    def read_everything(self):
        """Reads every key of this checkpoint through every node."""
        operations = []
        for node in self.cluster.data_nodes:
            with node.client() as client:
                for key in self.keys.all():
                    begin = time.monotonic()
                    value = self.read(client, key, node)
                    operations.append(Operation(GET, key, value, begin, time.monotonic(), where=f"at the end, {node.name}"))
        return operations

    def read_old_keys(self):
        keys = self.rng.sample(sorted(self.old), min(OLD_KEYS_READ, len(self.old)))
        node = self.rng.choice(self.cluster.data_nodes)
        with node.client() as client:
            for key in keys:
                value = self.read(client, key, node)
                if value != self.old[key]:
                    raise chaos.Broken(
                        f"{key} was {shown(self.old[key])} at its checkpoint, wasn't written since, and is {shown(value)} now"
                    )

    def judge(self):
        writes = [o for o in self.history if o.revision and not math.isinf(o.end)]
        for write in writes:
            if write.revision <= self.newest_revision and write.existed is not False:
                raise chaos.Broken(f"revision {self.newest_revision} was given out before this began: {write.key}: {write}")
        problem = judges.problem(self.history, not self.options.plain)
        if problem:
            raise chaos.Broken(problem)
        self.newest_revision = max([self.newest_revision, *(write.revision for write in writes)])
        self.operations += len(self.history)
        self.puts += sum(operation.kind == PUT for operation in self.history)
        self.unknown += sum(math.isinf(operation.end) for operation in self.history)
        for worker in self.workers:
            self.failures += worker.failures

    def remember(self):
        """Remembers the values of keys that no request of unknown outcome can still change."""
        uncertain = {operation.key for operation in self.history if math.isinf(operation.end)}
        last = {}
        for operation in self.history:
            if operation.where.startswith("at the end"):
                last[operation.key] = operation.value
        self.old.update({key: value for key, value in last.items() if key not in uncertain})
        for key in self.rng.sample(sorted(self.old), max(0, len(self.old) - OLD_KEYS_MAX)):
            del self.old[key]

    def look_for_compaction(self):
        """History only shrinks by a compaction. So if there is less now, there was at least one since the last checkpoint."""
        now = self.cluster.nodes[0].metrics()["coracle_store_history_bytes"]
        self.compactions += now < self.history_bytes
        self.history_bytes = now

    # ---- the run ----

    def progress(self):
        done, disks = self.nemesis.done, chaos.disk_totals(self.cluster)
        minutes, seconds = divmod(int(self.seconds()), 60)
        self.say(
            f"{minutes:3}:{seconds:02}  round {self.rounds:5}  {self.operations:8} operations, {self.unknown:5} unknown  "
            f"{done['kills']:5} kills  {disks.get('dropped_sectors', 0):7} sectors lost  {self.status['applied_index']:8} entries  "
            f"term {self.status['term']}"
        )

    def enough(self):
        if self.options.rounds is not None:
            return self.rounds >= self.options.rounds
        return self.seconds() >= self.options.minutes * 60

    def round(self):
        self.nemesis.round(self.rounds, self.linger)
        self.rounds += 1

    def run_lossy_rounds(self):
        while not self.enough():
            self.start_clients()
            for _ in range(ROUNDS_A_CHECKPOINT):
                self.round()
                if self.enough():
                    break
            self.nemesis.clear_faults()
            self.inject_into_healthy_cluster()
            self.checkpoint(100)

    def run_plain_rounds(self):
        """All rounds share one history, and they continue while a wiped node recovers."""
        self.start_clients()
        while not self.enough():
            self.round()
            if self.rounds % PLAIN_ROUNDS_A_HEALING == 0:
                self.nemesis.clear_faults()
            if self.rounds % PLAIN_ROUNDS_A_WIPE == 0 and "wipe" in self.options.faults and self.options.nodes > 1:
                self.nemesis.start_one_wiped()
        self.nemesis.clear_faults()
        self.checkpoint(200)

    def go(self):
        options = self.options
        self.network = e2e.Network(options.nodes) if options.has_namespaces else None
        self.cluster = chaos.ChaosCluster(options.nodes, self.network, options.seed, options.binary, options.mutant, options.witness, options.plain)
        self.nemesis = chaos.Nemesis(self.cluster, self.network, self.rng, options.faults)
        self.cluster.start()
        self.cluster.wait_until_writable()
        (self.run_plain_rounds if options.plain else self.run_lossy_rounds)()
        for node in self.cluster.nodes:
            node.assert_clean()

    def report(self, code, text=None, where=None):
        report = {
            "result": WORDS[code],
            "seed": self.options.seed,
            "nodes": self.options.nodes,
            "witness": self.options.witness,
            "mutant": self.options.mutant,
            "seconds": round(self.seconds(), 1),
            "rounds": self.rounds,
            "checkpoints": self.checkpoints,
            "operations": self.operations,
            "puts": self.puts,
            "unknown": self.unknown,
            "compactions": self.compactions,
            "rejected": dict(self.failures),
        }
        if self.nemesis is not None:
            report["faults"] = dict(sorted(self.nemesis.done.items()))
            report["logs"] = chaos.log_counts(self.cluster)
            try:
                report["disks"] = chaos.disk_totals(self.cluster)
            except lossy.DiskFailed as error:
                report["disks"] = str(error)
        if text is not None:
            report["failure"] = {"what": text, "round": self.rounds, "where": str(where), "command": self.command()}
        return report

    def command(self):
        options = self.options
        words = ["./dev chaos", f"--seed {options.seed}", f"--nodes {options.nodes}"]
        if options.witness:
            words.append("--witness")
        if options.plain:
            words.append("--plain")
        words.append(f"--rounds {self.rounds + ROUNDS_A_CHECKPOINT}")
        if set(options.faults) != set(chaos.FAULTS):
            words.append(f"--faults {','.join(options.faults)}")
        if options.mutant:
            words.append(f"--mutant {options.mutant}")
        return " ".join(words)

    def tell(self, report):
        """Prints the report."""
        self.say(
            f"{report['operations']} operations, {report['unknown']} of unknown outcome, compactions at {report['compactions']} of "
            f"{report['checkpoints']} checkpoints; rejected {report['rejected']}"
        )
        for what in ("faults", "disks", "logs"):
            counts = report.get(what, {})
            shown_counts = ", ".join(f"{name} {n}" for name, n in counts.items()) if isinstance(counts, dict) else counts
            self.say(f"{what}: {shown_counts}")

    def keep(self, text):
        """Copies logs, traces, histories and durable data to a directory that is kept after the run. Returns the directory."""
        target = e2e.REPOSITORY / "build/chaos-failures" / f"seed-{self.options.seed}-{os.getpid()}"
        target.mkdir(parents=True, exist_ok=True)
        (target / "what").write_text(text + "\n")
        (target / "story").write_text("\n".join(self.nemesis.story if self.nemesis else []) + "\n")
        operations = self.history or [operation for worker in self.workers for operation in list(worker.operations)]
        fields = list(Operation.__slots__)
        with open(target / "history.json", "w") as out:
            json.dump([{name: getattr(operation, name) for name in fields} for operation in operations], out)
        if self.cluster is not None:
            chaos.copy_evidence(self.cluster, target)
        return target

    def views(self):
        """Yields the status of each node."""
        if self.cluster is None:
            return
        for node in self.cluster.nodes:
            status = node.cluster(timeout_s=1) if node.running() and not node.paused else None
            if status is None:
                yield f"{node.name}: {'paused' if node.paused else 'no reply' if node.running() else 'down'}"
                continue
            names = ("role", "term", "commit_index", "applied_index", "recovering", "diverged", "apply_hash")
            yield f"{node.name}: " + ", ".join(f"{name} {status[name]}" for name in names if name in status)

    def worse_than_slow(self, views):
        """Returns a more serious reason why the cluster doesn't serve, or None."""
        if any("diverged True" in view for view in views):
            return "members' states differ"
        for worker in self.workers:
            worker.stopping = True
        for worker in self.workers:
            worker.join(e2e.WAIT_S)
        return judges.problem([operation for worker in self.workers for operation in worker.operations], not self.options.plain)

    def close(self):
        for worker in self.workers:
            worker.stopping = True
        for thing in (self.cluster, self.network):
            if thing is not None:
                thing.close()


def shown(value):
    return "absent" if value is ABSENT else repr(value if len(value) < 60 else value[:60] + "…")


def code_of(error):
    if isinstance(error, e2e.TimedOut):
        return LIVENESS
    if isinstance(error, (e2e.UnexpectedExit, lossy.DiskFailed)):
        return CRASH
    if isinstance(error, AssertionError) and "Sanitizer" in str(error):
        return CRASH
    return CORRECTNESS


def attempt(run):
    """Runs the test. Returns the exit code and the report."""
    try:
        run.go()
        report = run.report(CLEAN)
        if run.options.keep:
            run.say(f"logs are in {run.keep('clean')}")
        return CLEAN, report
    except KeyboardInterrupt:
        raise
    except (AssertionError, lossy.DiskFailed, subprocess.TimeoutExpired) as error:
        code = LIVENESS if isinstance(error, subprocess.TimeoutExpired) else code_of(error)
        views = list(run.views())
        text = "\n".join([str(error), *views])
        if code == LIVENESS:
            worse = run.worse_than_slow(views)
            if worse:
                code, text = CORRECTNESS, f"{worse}\nand {text}"
        where = run.keep(text)
        report = run.report(code, text, where)
        run.say("")
        run.say(f"FAILED ({WORDS[code]}) in round {run.rounds}, seed {run.options.seed}: {(text or repr(error)).splitlines()[0]}")
        for line in text.splitlines()[1:60]:
            run.say(f"  {line}")
        run.say(f"logs, traces, what was done, and all operations: {where}")
        run.say(f"the same faults again: {run.command()}")
        return code, report
    finally:
        run.close()


def list_of_faults():
    return [f"  {name:<10} {text}" for name, text in chaos.FAULTS.items()]


def parse():
    parser = argparse.ArgumentParser(
        prog="./dev chaos",
        usage="./dev chaos [option]...",
        description=__doc__,
        epilog="\n".join(["faults:", *list_of_faults()]),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--minutes", type=float, default=2, help=argparse.SUPPRESS)
    parser.add_argument("--rounds", type=int, help=argparse.SUPPRESS)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32), help=argparse.SUPPRESS)
    parser.add_argument("--nodes", type=int, choices=(1, 3, 5), default=3, help=argparse.SUPPRESS)
    parser.add_argument("--witness", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--clients", type=int, default=16, help=argparse.SUPPRESS)
    parser.add_argument("--faults", help=argparse.SUPPRESS)
    parser.add_argument("--plain", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--list-faults", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--mutant", help=argparse.SUPPRESS)
    parser.add_argument("--json", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--keep", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    possible = chaos.PLAIN_FAULTS if options.plain else chaos.FAULTS
    options.faults = list(possible) if options.faults is None else [name for name in options.faults.split(",") if name]
    for name in options.faults:
        if name not in chaos.FAULTS:
            parser.error(f"there is no fault {name}; --list-faults lists them")
        if name not in possible:
            parser.error(f"the fault {name} needs lossy disks; leave out --plain")
    for name in ("minutes", "rounds", "clients"):
        if getattr(options, name) is not None and getattr(options, name) <= 0:
            parser.error(f"--{name} must be above 0")
    if options.witness and options.nodes == 1:
        parser.error("--witness needs 3 or 5 nodes")
    if options.seed < 0:
        parser.error("--seed must not be below 0")
    options.binary = e2e.BINARY
    if options.mutant:
        options.binary = str(e2e.REPOSITORY / "build/sim/coracle")
        known = subprocess.run(
            [options.binary, "serve", "--version"],
            env={**e2e.clean_environment(), "CORACLE_MUTANT": options.mutant},
            capture_output=True,
            text=True,
        )
        if "there is no mutant" in known.stderr:
            parser.error(f"there is no mutant {options.mutant}; test/sim/mutant.h lists them")
    return options


def main():
    options = parse()
    if options.list_faults:
        print("\n".join(list_of_faults()))
        return CLEAN
    options.has_namespaces = e2e.namespaces_work()
    if not options.plain:
        reason = lossy.why_not() or (None if options.has_namespaces else "network namespaces and bridges can't be created here (this needs root and iproute2)")
        if reason:
            print(f"chaos can't run: {reason}; --plain runs with fewer faults", file=sys.stderr)
            return CANT_RUN
        lossy.remove_stale_mounts(str(pathlib.Path(e2e.tempfile.gettempdir()) / "coracle-"))
    run = Run(options)
    run.say(
        f"seed {options.seed}, {options.nodes} nodes"
        + (", one of them a witness" if options.witness else "")
        + (f", mutant {options.mutant}" if options.mutant else "")
        + f", faults: {' '.join(options.faults)}"
        + ("" if options.has_namespaces else "; no network namespaces, so no partitions")
    )
    try:
        code, report = attempt(run)
    except KeyboardInterrupt:
        run.say("interrupted")
        return 128 + signal.SIGINT
    if code == CLEAN:
        run.tell(report)
        run.say(f"clean: {report['rounds']} rounds, {report['faults'].get('kills', 0)} kills, {report['seconds']:.0f} s, seed {options.seed}")
    if options.json:
        print(json.dumps(report))
    return code


if __name__ == "__main__":
    sys.exit(main())
