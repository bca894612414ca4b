"""jobs.py add ID TEXT: adds a job, once. jobs.py work: does the jobs, the oldest first, and writes results/ID."""

from common import follow, kept_lease, op, run, txn, work


async def add(name, text):
    job, result = b"jobs/todo/" + name.encode(), b"results/" + name.encode()
    await txn([op.create(job) == 0, op.create(result) == 0], [op.put(job, text.encode())])


async def serve():
    async with kept_lease() as lease:
        me = b"%x" % lease
        async for found in follow(b"jobs/"):
            jobs = {kv.key.removeprefix(b"jobs/todo/"): kv.value for kv in found if kv.key.startswith(b"jobs/todo/")}
            claims = {kv.key.removeprefix(b"jobs/claims/"): kv.value for kv in found if kv.key.startswith(b"jobs/claims/")}
            mine = [name for name in jobs if claims.get(name) == me]
            free = [name for name in jobs if name not in claims]
            if not mine and not free:
                continue
            name = (mine or free)[0]
            job, claim = b"jobs/todo/" + name, b"jobs/claims/" + name
            if mine:
                result = await work(f"job {jobs[name].decode()}")
                await txn([op.value(claim) == me], [op.delete(job), op.delete(claim), op.put(b"results/" + name, result.encode())])
            else:  # the next iteration shows who claimed the job, even if this response is lost
                await txn([op.create(job) > 0, op.create(claim) == 0], [op.put(claim, me, lease=lease)])


run(lambda command, *arguments: {"add": add, "work": serve}[command](*arguments))
