"""migration.py: brings a schema up to date. Every instance runs it at startup, and continues only when all steps are done."""

from common import db, lock, put_if_held, retry, run, work

# If a process dies within a step, the next one repeats that step. So write CREATE TABLE IF NOT EXISTS.
STEPS = ["create the table", "add the index"]


async def main():
    async with lock(b"locks/schema") as held:
        found = await retry(db.get, b"schema/version")
        for done in range(int(found.value) if found else 0, len(STEPS)):
            await work(STEPS[done])
            await put_if_held(held, b"schema/version", b"%d" % (done + 1))
    print("up to date")


run(main)
