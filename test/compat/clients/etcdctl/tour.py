"""Tests etcdctl, unchanged, with all of its main commands. For the environment and the expected output, see test/support/tour.py.

ETCDCTL  the program
"""

import atexit
import itertools
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request

PATIENCE_S = 60  # only a hang takes this long
SHORT_TTL = 8  # for leases that may expire; it outlasts a stall of a busy machine
ENDPOINTS = os.environ["CORACLE_ETCD_ENDPOINTS"]
ETCDCTL = os.environ["ETCDCTL"]
USER, ROOT = os.environ.get("CORACLE_ETCD_USER"), os.environ.get("CORACLE_ETCD_ROOT")
# Commands that only root may run.
FOR_ROOT = ("compact", "endpoint hashkv", "snapshot", "role", "user")


def command(*arguments, endpoints=ENDPOINTS, user=None):
    # The flags come first, because arguments may follow a --.
    user = user or (ROOT if " ".join(map(str, arguments)).startswith(FOR_ROOT) else USER)
    login = [f"--user={user}"] if user else []
    timeouts = [f"--{kind}-timeout={PATIENCE_S}s" for kind in ("command", "dial")]
    return [ETCDCTL, f"--endpoints={endpoints}", *timeouts, *login, *map(str, arguments)]


def ask(*arguments, typed="", **named):
    """Runs a command to completion. Returns its exit code, stdout and stderr."""
    done = subprocess.run(command(*arguments, **named), input=typed, capture_output=True, text=True)
    return done.returncode, done.stdout.rstrip("\n"), done.stderr


def ctl(*arguments, **named):
    """Runs a command that must succeed. Returns its output."""
    code, output, complaints = ask(*arguments, **named)
    assert code == 0, f"etcdctl {arguments} exited with {code}: {complaints}"
    return output


def response(*arguments):
    return json.loads(ctl(*arguments, "--write-out=json"))


def revision():
    return response("get", "x")["header"]["revision"]


def catch_up():
    """Waits until each member has applied all changes. Watches and serializable reads don't wait for that."""
    for endpoint in ENDPOINTS.split(","):
        ctl("get", "x", endpoints=endpoint)


def equal(what, got, want):
    print(f"  {what}: {got!r}")
    assert got == want, f"{what}: {got!r}, but {want!r} was expected"


def expect_error(what, text, *arguments, **named):
    code, _, complaints = ask(*arguments, **named)
    print(f"  {what}: {complaints.strip().splitlines()[-1]}")
    assert code != 0 and text in complaints, f"{what}: {code}, {complaints!r}, but {text!r} was expected"


class Running:
    """A command that runs until it is stopped."""

    def __init__(self, *arguments):
        self.process = subprocess.Popen(command(*arguments), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)

        atexit.register(self.process.kill)

    def take(self, count):
        return [self.process.stdout.readline().rstrip("\n") for _ in range(count)]

    def stop(self):
        self.process.terminate()
        self.process.wait()


def keys():
    first = response("put", "keys/a", 1)["header"]["revision"]
    for key, value in (("keys/b", 2), ("keys/c", 3)):
        ctl("put", key, value)
    equal("replaced", ctl("put", "keys/a", "one", "--prev-kv"), "OK\nkeys/a\n1")
    equal("a key", ctl("get", "keys/a"), "keys/a\none")
    equal("a key that isn't there", ctl("get", "keys/none"), "")
    equal("a prefix", ctl("get", "--prefix", "keys/"), "keys/a\none\nkeys/b\n2\nkeys/c\n3")
    equal("the last two", ctl("get", "--prefix", "keys/", "--order=DESCEND", "--limit=2", "--print-value-only"), "3\n2")
    equal("a range", ctl("get", "keys/b", "keys/d", "--print-value-only"), "2\n3")
    equal("from a key on", ctl("get", "--from-key", "keys/c", "--keys-only").split(), ["keys/c"])
    equal("by revision", ctl("get", "--prefix", "keys/", "--sort-by=MODIFY", "--print-value-only"), "2\n3\none")
    equal("an old revision", ctl("get", "keys/a", f"--rev={first}", "--print-value-only"), "1")
    catch_up()
    equal("read at one member", ctl("get", "keys/a", "--consistency=s", "--print-value-only"), "one")
    equal("deleted", ctl("del", "keys/b", "--prev-kv"), "1\nkeys/b\n2")
    equal("deleted with the prefix", ctl("del", "--prefix", "keys/"), "2")


def transactions():
    create = 'create("txn/a") = "0"\n\nput txn/a 1\nget txn/a\n\nget txn/a\n\n'
    equal("created", ctl("txn", typed=create).split(), ["SUCCESS", "OK", "txn/a", "1"])
    equal("not created again", ctl("txn", typed=create).split(), ["FAILURE", "txn/a", "1"])
    both = 'value("txn/a") = "1"\nversion("txn/a") < "2"\n\ndel txn/a\n\n\n'
    equal("two compares", ctl("txn", typed=both).split(), ["SUCCESS", "1"])


def watches():
    start = response("put", "watch/a", 0)["header"]["revision"]
    live = Running("watch", "--prefix", "watch/", "--prev-kv", f"--rev={start + 1}")
    ctl("put", "watch/a", 1)
    ctl("put", "watch/b", 1)
    ctl("del", "watch/a")
    equal("a put and what was before", live.take(5), ["PUT", "watch/a", "0", "watch/a", "1"])
    equal("a put of a new key", live.take(3), ["PUT", "watch/b", "1"])
    equal("a delete and what was before", live.take(5), ["DELETE", "watch/a", "1", "watch/a", ""])
    live.stop()
    past = Running("watch", "watch/a", f"--rev={start}", "--", "sh", "-c", 'echo "$ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_VALUE"')
    told = itertools.islice((line for line in past.process.stdout if line.startswith('"')), 3)
    equal("a command for each change", [line.strip() for line in told], ['"PUT" "0"', '"PUT" "1"', '"DELETE" ""'])
    past.stop()


def leases():
    def grant(ttl):
        return re.fullmatch(rf"lease (\w+) granted with TTL\({ttl}s\)", ctl("lease", "grant", ttl))[1]

    start, long, kept = revision(), grant(500), grant(SHORT_TTL)
    renewals = Running("lease", "keep-alive", kept)
    short = grant(SHORT_TTL)  # without renewals, `kept` would expire first
    for name, lease in (("short", short), ("kept", kept), ("long", long)):
        ctl("put", f"lease/{name}", "", f"--lease={lease}")
    equal("renewed once", ctl("lease", "keep-alive", "--once", long), f"lease {long} keepalived with TTL(500)")
    left = ctl("lease", "timetolive", long, "--keys")
    assert re.fullmatch(rf"lease {long} granted with TTL\(500s\), remaining\((500|4\d\d)s\), attached keys\(\[lease/long\]\)", left), left
    equal("listed", {short, kept, long} - set(ctl("lease", "list").split()) <= {short}, True)
    watch = Running("watch", "--prefix", "lease/", f"--rev={start + 4}")
    equal("expired", watch.take(3), ["DELETE", "lease/short", ""])
    equal("renewed", renewals.take(4), [f"lease {kept} keepalived with TTL({SHORT_TTL})"] * 4)
    equal("the one that was renewed", ctl("get", "--prefix", "lease/", "--keys-only").split(), ["lease/kept", "lease/long"])
    equal("gone", ctl("lease", "timetolive", short), f"lease {short} already expired")
    equal("revoked", ctl("lease", "revoke", long), f"lease {long} revoked")
    equal("and its key", watch.take(3), ["DELETE", "lease/long", ""])
    renewals.stop()
    watch.stop()


def locks():
    held = Running("lock", "locks/a")
    (key,) = held.take(1)
    equal("the key of the lock", key.rpartition("/")[0], "locks/a")
    waiting = Running("lock", "locks/a", "echo", "now")
    while len(ctl("get", "--prefix", "locks/a/", "--keys-only").split()) < 2:
        time.sleep(0.02)
    equal("while it is held, another waits", waiting.process.poll(), None)
    held.stop()
    equal("then it has it", waiting.take(1), ["now"])
    equal("and releases it", (waiting.process.wait(), ctl("get", "--prefix", "locks/a/")), (0, ""))
    code, _, _ = ask("lock", "locks/a", "false")
    equal("a command's exit code", code, 1)


def elections():
    first = Running("elect", "election", "first")
    equal("elected", first.take(2)[1], "first")
    observer = Running("elect", "--listen", "election")
    equal("observed", observer.take(2)[1], "first")
    second = Running("elect", "election", "second")
    first.stop()
    equal("then elected", second.take(2)[1], "second")
    equal("observed too", observer.take(2)[1], "second")
    second.stop()
    observer.stop()


def errors():
    old = response("put", "errors", 1)["header"]["revision"]
    now = response("put", "errors", 2)["header"]["revision"]
    equal("compacted", ctl("compact", now), f"compacted revision {now}")
    expect_error("what was compacted", "mvcc: required revision has been compacted", "get", "errors", f"--rev={old}")
    expect_error("the future", "mvcc: required revision is a future revision", "get", "errors", f"--rev={now + 1000}")
    expect_error("an empty key", "key is not provided", "put", "", "")
    expect_error("a lease that isn't there", "requested lease not found", "put", "errors", "", "--lease=4711")
    expect_error("a key twice", "duplicate key given in txn request", "txn", typed='version("errors") > "0"\n\nput errors 1\nput errors 2\n\n\n')
    expect_error("a TTL too large", "too large lease TTL", "lease", "grant", "9000000001")
    catch_up()
    expect_error("a watch of what was compacted", "required revision has been compacted", "watch", "errors", f"--rev={old}")

    # Commands of administrators.
    equal("members", len(response("member", "list")["members"]), 3)
    states = response("endpoint", "status")
    equal("one leader", len({state["Status"]["leader"] for state in states}), 1)
    equal("healthy", [state["health"] for state in response("endpoint", "health")], [True] * 3)
    hashes = {state["HashKV"]["hash"] for state in response("endpoint", "hashkv", f"--rev={revision()}")}
    equal("different hashes", len(hashes), 1)
    equal("alarms", ctl("alarm", "list"), "")
    with tempfile.TemporaryDirectory() as directory:
        snapshot = pathlib.Path(directory, "snapshot")
        ctl("snapshot", "save", snapshot, endpoints=ENDPOINTS.split(",")[0])
        equal("a snapshot", snapshot.stat().st_size > 0, True)


def leader_dies():
    """Creates keys, one after the other. The leader dies halfway. A watcher must still see each key once, in order, and a lock
    must stay held."""
    count = 30
    held = Running("lock", f"--ttl={PATIENCE_S}", "dies/lock")
    held.take(1)
    watch = Running("watch", "--prefix", "dies/key", f"--rev={revision()}")
    for i in range(count):
        # If the key exists, an earlier attempt without a response created it.
        while ask("txn", typed=f'create("dies/key{i}") = "0"\n\nput dies/key{i} {i}\n\n\n')[0] != 0:
            print("  again")
        if i == count // 2:
            nemesis("/kill-leader")
    equal("each seen once, in order", [watch.take(3)[2] for _ in range(count)], [str(i) for i in range(count)])
    equal("the lock is still held", (held.process.poll(), len(ctl("get", "--prefix", "dies/lock", "--keys-only").split())), (None, 1))
    nemesis("/restart")
    held.stop()
    equal("released", ctl("get", "--prefix", "dies/lock"), "")
    watch.stop()


def permissions():
    """A user may see only some keys, and root changes which ones."""
    denied = "permission denied"
    expect_error("a hidden key", denied, "get", "HIDDEN")
    expect_error("all keys", denied, "get", "--prefix", "")
    expect_error("changing it", denied, "put", "HIDDEN", 2)
    expect_error("a branch that isn't taken", denied, "txn", typed="\n\nget HIDDEN\n\n")
    expect_error("watching it", "", "watch", "HIDDEN")
    expect_error("listing users", denied, "user", "list", user=USER)
    expect_error("a wrong password", "authentication failed", "get", "permissions", user="visitor:guessed")
    equal("what root sees", ctl("get", "HIDDEN", "--print-value-only", user=ROOT), "1")
    equal("users", ctl("user", "list").split(), ["root", "visitor"])

    equal("a new role", ctl("role", "add", "guests"), "Role guests created")
    ctl("role", "grant-permission", "guests", "--prefix=true", "read", "HID")
    ctl("user", "add", "guest:secret")
    ctl("user", "grant-role", "guest", "guests")
    equal("given a right", ctl("get", "HIDDEN", "--print-value-only", user="guest:secret"), "1")
    expect_error("but not to change it", denied, "put", "HIDDEN", 2, user="guest:secret")
    updated = ctl("user", "passwd", "guest", "--interactive=false", typed="changed\n")
    equal("a new password", updated, "Password updated")
    expect_error("the old one", "authentication failed", "get", "HIDDEN", user="guest:secret")
    ctl("role", "revoke-permission", "guests", "HID", "HIE")
    expect_error("a revoked permission", denied, "get", "HIDDEN", user="guest:changed")
    equal("the last of a user", ctl("user", "delete", "guest"), "User guest deleted")


def nemesis(path):
    with urllib.request.urlopen(urllib.request.Request(os.environ["CORACLE_ETCD_NEMESIS"] + path, method="POST")) as done:
        assert done.status == 200


print(ctl("version"))
signal.signal(signal.SIGALRM, lambda *_: sys.exit("it hangs"))
parts = (keys, transactions, watches, leases, locks, elections, errors, leader_dies)
for part in (*parts, permissions) if USER else parts:
    signal.alarm(3 * PATIENCE_S)
    part()
    print("ok", part.__name__.replace("_", "-"), flush=True)
