"""counter.py ORDER...: prints the invoice number of each order. The numbers have no gaps, and an order keeps its number."""

import asyncio
import random

from common import db, op, retry, run, txn


async def number_of(order):
    receipt = b"invoices/of/" + order.encode()  # detects whether an attempt without a response was applied
    while not (found := await retry(db.get, receipt)):
        last = await retry(db.get, b"invoices/last")
        number = b"%d" % (int(last.value) + 1 if last else 1)
        unchanged = op.mod(b"invoices/last") == (last.mod_revision if last else 0)
        if not await txn([unchanged, op.create(receipt) == 0], [op.put(b"invoices/last", number), op.put(receipt, number)]):
            await asyncio.sleep(random.uniform(0, 0.1))  # so that the losers don't collide again
    return int(found.value)


async def main(*orders):
    for order in orders:
        print(order, await number_of(order))


run(main)
