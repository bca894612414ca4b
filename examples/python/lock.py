"""lock.py: writes the key `report`, one process at a time."""

from common import lock, put_if_held, run, work


async def main():
    async with lock(b"locks/report") as held:
        # Each holder has a larger fencing token. Send it with each request to other systems, so that they can reject earlier holders.
        report = await work(f"token {held.create_revision}")
        await put_if_held(held, b"report", report.encode())


run(main)
