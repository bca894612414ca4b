"""The helpers of all recipes; docs/clients/index.md explains them. Copy this file together with a recipe. Needs Python 3.11."""

import asyncio
import contextlib
import itertools
import os
import signal
import socket
import sys

import aetcd

TTL = int(os.environ.get("TTL", "10"))  # the lease TTL in seconds: how long others wait for a process that has died

# aetcd takes one host and one port, and passes them to gRPC, which takes a list of IP addresses. Names are looked up once.
_nodes = (node.removeprefix("http://").rpartition(":") for node in os.environ.get("CORACLE_ENDPOINTS", "127.0.0.1:7777").split(","))
_hosts, _, _port = ",".join(f"{socket.gethostbyname(host)}:{port}" for host, _, port in _nodes).rpartition(":")
_options = {"grpc.lb_policy_name": "round_robin", "grpc.max_reconnect_backoff_ms": 1000}
db = aetcd.Client(f"ipv4:{_hosts}", int(_port), timeout=2, options=_options)
op = db.transactions


def run(main):
    async def connected():
        async with db:
            await main(*sys.argv[1:])

    signal.signal(signal.SIGINT, signal.SIG_DFL)  # otherwise Ctrl-C would release a lock while a thread is still working
    sys.stdout.reconfigure(line_buffering=True)
    asyncio.run(connected())


async def work(what):
    """Stands for your own work: prints `what`, and returns the next line that you type."""
    print(what)
    return (await asyncio.to_thread(sys.stdin.readline)).rstrip("\n")


async def retry(call, *arguments, **named):
    """Repeats a request until it gets a response. A request without a response may have been applied, so it must be idempotent."""
    for attempt in itertools.count():
        try:
            return await call(*arguments, **named)
        except (aetcd.ConnectionFailedError, aetcd.ConnectionTimeoutError) as error:
            if attempt == 0:
                print("retrying after:", error, file=sys.stderr)
        # Lease renewals use a stream. If its connection breaks during a write, gRPC raises one of these two (grpc issue 36066).
        except aetcd.InternalError as error:
            if "Internal error from Core" not in str(error):
                raise
        except asyncio.CancelledError:
            if asyncio.current_task().cancelling():
                raise
        await asyncio.sleep(0.1)


async def txn(conditions, operations):
    """Applies the operations if all conditions hold. False can also mean that an earlier attempt already applied them."""
    succeeded, _ = await retry(db.transaction, conditions, operations, [])
    return succeeded


async def follow(prefix):
    """Yields all keys with the prefix, oldest first: once now, and again whenever they may have changed."""
    while True:
        found = await retry(db.get_prefix, prefix)
        yield sorted(found, key=lambda kv: kv.create_revision)
        # However the watch ends, the keys are read again. The timeout covers a node that is partitioned from the others.
        with contextlib.suppress(aetcd.ClientError):
            await db.watch_prefix_once(prefix, start_revision=found.header.revision + 1, timeout=30)


def give_up(reason):
    """Exits the process, with all of its threads. Let your supervisor restart it."""
    print(reason, file=sys.stderr, flush=True)
    os._exit(1)


@contextlib.asynccontextmanager
async def kept_lease():
    """Yields the id of a lease, and renews it. Exits the process before the lease can expire."""
    now = asyncio.get_running_loop().time

    async def renew(asked_at):
        try:
            while True:
                async with asyncio.timeout_at(asked_at + 0.9 * TTL):
                    await asyncio.sleep(TTL / 4)
                    asked_at = now()
                    if (await retry(db.refresh_lease, lease.id)).TTL <= 0:
                        give_up("the lease has expired")
        except Exception as error:
            give_up(f"the lease can't be renewed: {error!r}")

    async def grant():
        return now(), await db.lease(TTL)

    granted_at, lease = await retry(grant)
    renewing = asyncio.create_task(renew(granted_at))
    try:
        yield lease.id
    finally:
        renewing.cancel()
        with contextlib.suppress(aetcd.ClientError, TimeoutError):  # then the lease is gone, or it expires
            async with asyncio.timeout(TTL):
                await retry(db.revoke_lease, lease.id)


async def line_up(name, lease, value=b""):
    """Joins the queue with this name. Like follow, yields repeatedly: our key, the number of keys ahead of it, and the queue's
    length."""
    key = b"%s/%x" % (name, lease)
    await txn([op.create(key) == 0], [op.put(key, value, lease=lease)])
    async for line in follow(name + b"/"):
        keys = [kv.key for kv in line]
        if key not in keys:
            give_up("the position in the queue is lost")
        yield line[keys.index(key)], keys.index(key), len(line)


@contextlib.asynccontextmanager
async def lock(name, value=b"", holders=1):
    """Waits for a lock, in the same queue as `coracle lock`. Yields the key that represents ownership."""
    async with kept_lease() as lease:
        async for mine, ahead, _ in line_up(name, lease, value):
            if ahead < holders:
                break
        yield mine


async def put_if_held(held, key, value):
    """Writes a key, or exits the process if the lock is lost."""
    if not await txn([op.create(held.key) == held.create_revision], [op.put(key, value)]):
        give_up("the lock is lost")
