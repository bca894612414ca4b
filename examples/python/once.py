"""once.py DAY: sends the newsletter of that day at most once, however many machines have it in their crontab."""

import uuid

from common import db, op, retry, run, txn, work


async def main(day):
    key, me = b"newsletter/" + day.encode(), uuid.uuid4().hex.encode()
    await txn([op.create(key) == 0], [op.put(key, me)])
    if (await retry(db.get, key)).value == me:  # the value identifies the winner, even if a response was lost
        await work("sending")
    else:
        print("another process sends it")


run(main)
