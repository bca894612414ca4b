"""discovery.py register ADDRESS: announces an instance while it runs. discovery.py follow: prints all instances after each change."""

import asyncio

import aetcd
from common import TTL, db, follow, retry, run


async def register(address):
    while True:  # a service should keep running if its lease expires, so it registers again
        lease = await retry(db.lease, TTL)
        try:
            await retry(db.put, b"services/web/" + address.encode(), address.encode(), lease=lease)
        except aetcd.ClientError as error:
            if "lease not found" not in str(error):
                raise
        while (await retry(lease.refresh)).TTL > 0:
            await asyncio.sleep(TTL / 4)


async def show():
    current = None
    async for found in follow(b"services/web/"):
        addresses = sorted(kv.value.decode() for kv in found)
        if addresses != current:
            current = addresses
            print("instances:", *addresses)


run(lambda command, *arguments: {"register": register, "follow": show}[command](*arguments))
