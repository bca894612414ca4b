"""Tests Python's aetcd, unchanged, with all of its main functions. For the environment and the expected output, see
test/support/tour.py."""

import asyncio
import os
import pathlib
import urllib.request

import aetcd
import grpc

ENDPOINTS = os.environ["CORACLE_ETCD_ENDPOINTS"]
PATIENCE_S = 60  # only a hang takes this long
SHORT_TTL = 8  # for leases that may expire; it outlasts a stall of a busy machine
USER, ROOT = os.environ.get("CORACLE_ETCD_USER"), os.environ.get("CORACLE_ETCD_ROOT")

if "ETCDCTL_CERT" in os.environ:
    # The client doesn't accept certificates, but its channel does. The channel would look for the whole list of addresses in the
    # nodes' certificates, so it must look for localhost instead.
    files = [pathlib.Path(os.environ[f"ETCDCTL_{name}"]).read_bytes() for name in ("CACERT", "KEY", "CERT")]
    credentials = grpc.ssl_channel_credentials(*files)
    host = ("grpc.ssl_target_name_override", "localhost")
    aetcd.rpc.insecure_channel = lambda target, options: aetcd.rpc.secure_channel(target, credentials, [*options, host])


def client(user=USER):
    # The client accepts one host and one port, and passes them to gRPC, which accepts lists of addresses.
    host, _, port = f"ipv4:{ENDPOINTS}".rpartition(":")
    name, _, password = user.partition(":") if user else (None, None, None)
    return aetcd.Client(host, int(port), name, password, timeout=PATIENCE_S)


def equal(what, got, want):
    print(f"  {what}: {got}")
    assert got == want, f"{what}: {got!r}, but {want!r} was expected"


async def expect_error(what, error, call):
    try:
        await call
    except error as rejection:
        print(f"  {what}: {type(rejection).__name__}: {rejection}")
        return rejection
    raise AssertionError(f"{what}: it wasn't rejected")


def pairs(kvs):
    return " ".join(f"{kv.key.decode()}={kv.value.decode()}" for kv in kvs)


async def take(watch, count):
    """The next events, as text."""
    events = []
    async for event in watch:
        before = f" before: {event.prev_kv.value.decode()}" if event.prev_kv and event.prev_kv.value else ""
        events.append(f"{event.kind} {event.kv.key.decode()}={event.kv.value.decode()}{before}")
        if len(events) == count:
            return events


async def keys(etcd):
    first = await etcd.put(b"keys/a", b"1")
    for key, value in ((b"keys/b", b"2"), (b"keys/c", b"3")):
        await etcd.put(key, value)
    replaced = await etcd.put(b"keys/a", b"one", prev_kv=True)
    equal("replaced", replaced.prev_kv.value, b"1")
    equal("revisions since the first put", replaced.header.revision - first.header.revision, 3)
    got = await etcd.get(b"keys/a")
    equal("its version", got.version, 2)
    equal("a key that isn't there", await etcd.get(b"keys/none"), None)
    equal("a prefix", pairs(await etcd.get_prefix(b"keys/")), "keys/a=one keys/b=2 keys/c=3")
    equal("backwards", pairs(await etcd.get_prefix(b"keys/", sort_order="descend")), "keys/c=3 keys/b=2 keys/a=one")
    equal("by revision", pairs(await etcd.get_prefix(b"keys/", "ascend", "mod")), "keys/b=2 keys/c=3 keys/a=one")
    equal("a range", pairs(await etcd.get_range(b"keys/b", b"keys/d")), "keys/b=2 keys/c=3")
    await etcd.put(b"keys/\0\xff", b"\0\x80\xff\n")
    equal("any bytes", (await etcd.get(b"keys/\0\xff")).value, b"\0\x80\xff\n")
    equal("deleted", (await etcd.delete(b"keys/b", prev_kv=True)).prev_kv.value, b"2")
    equal("deleted again", await etcd.delete(b"keys/b"), None)
    equal("deleted with the prefix", (await etcd.delete_prefix(b"keys/")).deleted, 3)


async def transactions(etcd):
    is_new = etcd.transactions.create(b"txn/a") == 0
    put, get = etcd.transactions.put(b"txn/a", b"1"), etcd.transactions.get(b"txn/a")
    succeeded, responses = await etcd.transaction(compare=[is_new], success=[put, get], failure=[get])
    equal("created", (succeeded, responses[1][0][0]), (True, b"1"))
    succeeded, responses = await etcd.transaction(compare=[is_new], success=[put], failure=[get])
    equal("not created again", (succeeded, responses[0][0][0]), (False, b"1"))
    equal("swapped", await etcd.replace(b"txn/a", b"1", b"2"), True)
    equal("not swapped again", await etcd.replace(b"txn/a", b"1", b"3"), False)
    equal("in the end", (await etcd.get(b"txn/a")).value, b"2")


async def watches(etcd):
    start = (await etcd.put(b"watch/a", b"0")).header.revision
    live = await etcd.watch_prefix(b"watch/", start_revision=start + 1, prev_kv=True)
    deletes = await etcd.watch_prefix(b"watch/", kind=aetcd.EventKind.DELETE)
    await etcd.put(b"watch/a", b"1")
    await etcd.put(b"watch/b", b"1")
    await etcd.delete(b"watch/a")
    equal("live", await take(live, 3), ["PUT watch/a=1 before: 0", "PUT watch/b=1", "DELETE watch/a= before: 1"])
    equal("only deletes", await take(deletes, 1), ["DELETE watch/a="])
    past = await etcd.watch_prefix(b"watch/", start_revision=start)
    equal("from the past", await take(past, 4), ["PUT watch/a=0", "PUT watch/a=1", "PUT watch/b=1", "DELETE watch/a="])
    for watch in (live, deletes, past):
        await watch.cancel()
    once = asyncio.create_task(etcd.watch_once(b"watch/once", timeout=PATIENCE_S, start_revision=start))
    await etcd.put(b"watch/once", b"!")
    equal("once", (await once).kv.value, b"!")


async def leases(etcd):
    # Without renewals, `kept` would expire first.
    kept, short, long = await etcd.lease(SHORT_TTL), await etcd.lease(SHORT_TTL), await etcd.lease(500)
    start = (await etcd.put(b"lease/short", b"", lease=short)).header.revision
    await etcd.put(b"lease/kept", b"", lease=kept)
    await etcd.put(b"lease/long", b"", lease=long)
    equal("granted", (await long.granted_ttl(), list(await long.keys())), (500, [b"lease/long"]))
    deletes = await etcd.watch_prefix(b"lease/", start_revision=start, kind=aetcd.EventKind.DELETE)
    expired = asyncio.create_task(take(deletes, 1))
    while not expired.done():
        equal("renewed", (await kept.refresh()).TTL, SHORT_TTL)
        await asyncio.sleep(0.5)
    equal("expired", await expired, ["DELETE lease/short="])
    equal("what it has left", await short.remaining_ttl(), -1)
    equal("the one that was renewed", (await etcd.get(b"lease/kept")).lease, kept.id)
    await long.revoke()
    equal("revoked", await take(deletes, 1), ["DELETE lease/long="])
    await kept.revoke()


async def locks(etcd):
    """Each client increments a number that only the lock protects."""

    async def add():
        async with client() as own:
            for _ in range(5):
                async with own.lock(b"locks/counter", ttl=PATIENCE_S) as lock:
                    assert await lock.is_acquired()
                    value = await own.get(b"locks/value")
                    await own.put(b"locks/value", b"%d" % (int(value.value if value else 0) + 1))

    await asyncio.gather(*(add() for _ in range(3)))
    equal("counted under the lock", (await etcd.get(b"locks/value")).value, b"15")
    held = etcd.lock(b"locks/held", ttl=PATIENCE_S)
    equal("taken", await held.acquire(), True)
    equal("taken twice", await etcd.lock(b"locks/held", ttl=PATIENCE_S).acquire(timeout=0), False)
    equal("released", await held.release(), True)


async def errors(etcd):
    old = (await etcd.put(b"errors", b"1")).header.revision
    new = (await etcd.put(b"errors", b"2")).header.revision
    async with client(ROOT) as root:
        await root.compact(new)
        rejection = await expect_error("compacted twice", aetcd.ClientError, root.compact(new))
    equal("in etcd's words", str(rejection), "etcdserver: mvcc: required revision has been compacted")
    rejection = await expect_error("a watch of what was compacted", aetcd.RevisionCompactedError, take(await etcd.watch(b"errors", start_revision=old), 1))
    equal("compacted up to", rejection.compacted_revision, new)
    await expect_error("an empty key", aetcd.InvalidArgumentError, etcd.put(b"", b""))
    await expect_error("a lease that isn't there", aetcd.ClientError, etcd.put(b"errors", b"", lease=4711))
    await expect_error("a lease's id twice", aetcd.DuplicateLeaseError, etcd.lease(500, lease_id=(await etcd.lease(500)).id))
    await expect_error("a key twice", aetcd.InvalidArgumentError, etcd.transaction([], [etcd.transactions.put(b"errors", b"")] * 2, []))
    members = [member async for member in etcd.members()]
    equal("members", len(members), 3)
    equal("the leader is one of them", (await etcd.status()).leader.id in [member.id for member in members], True)


async def retry(call):
    """Retries a call that failed because a member died."""
    while True:
        try:
            return await call()
        except (aetcd.ConnectionFailedError, aetcd.ConnectionTimeoutError, aetcd.ClientError) as error:
            print(f"  again after {type(error).__name__}: {error}")
            await asyncio.sleep(0.1)


async def leader_dies(etcd):
    """Creates a hundred keys, one after the other. The leader dies halfway. A watcher must still see each key once, in order."""
    count = 100
    held = etcd.lock(b"dies/lock", ttl=PATIENCE_S)
    assert await held.acquire()
    start = (await etcd.put(b"dies/start", b"")).header.revision + 1

    async def make():
        for i in range(count):
            key = b"dies/%03d" % i
            create = [etcd.transactions.create(key) == 0], [etcd.transactions.put(key, b"")], []
            await retry(lambda: etcd.transaction(*create))  # if the key exists, an earlier attempt without a response created it
            if i == count // 2:
                nemesis("/kill-leader")

    async def follow():
        seen, revision = [], start
        while len(seen) < count:
            watch = await retry(lambda: etcd.watch(b"dies/0", range_end=b"dies/9", start_revision=revision))
            try:
                async for event in watch:
                    seen.append(int(event.kv.key[5:]))
                    revision = event.kv.mod_revision + 1
                    if len(seen) == count:
                        break
            except aetcd.ClientError as error:
                print(f"  watched on after {type(error).__name__}: {error}")
        return seen

    _, seen = await asyncio.gather(make(), follow())
    equal("each seen once, in order", seen == list(range(count)), True)
    equal("the lock is still held", await held.is_acquired(), True)
    nemesis("/restart")
    equal("released", await held.release(), True)


async def permissions(etcd):
    denied = "etcdserver: permission denied"

    async def is_denied(what, call):
        equal(what, str(await expect_error(what, aetcd.ClientError, call)), denied)

    await is_denied("a hidden key", etcd.get(b"HIDDEN"))
    await is_denied("all keys", etcd.get_all())
    await is_denied("changing it", etcd.put(b"HIDDEN", b"2"))
    await is_denied("deleting it", etcd.delete_prefix(b"H"))
    await is_denied("a branch that isn't taken", etcd.transaction([], [], [etcd.transactions.get(b"HIDDEN")]))
    async with client(ROOT) as root:
        equal("what root sees", (await root.get(b"HIDDEN")).value, b"1")
    await expect_error("a wrong password", aetcd.ClientError, client("visitor:guessed").connect())


def nemesis(path):
    with urllib.request.urlopen(urllib.request.Request(os.environ["CORACLE_ETCD_NEMESIS"] + path, method="POST")) as response:
        assert response.status == 200


async def main():
    async with client() as etcd:
        parts = (keys, transactions, watches, leases, locks, errors, leader_dies)
        for part in (*parts, permissions) if USER else parts:
            await asyncio.wait_for(part(etcd), 2 * PATIENCE_S)
            print("ok", part.__name__.replace("_", "-"), flush=True)


asyncio.run(main())
