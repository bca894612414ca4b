"""shards.py: divides six shards among the running workers, and prints its own shards after each change."""

from common import kept_lease, line_up, run

SHARDS = 6


async def main():
    current = None
    async with kept_lease() as lease:
        async for _, ahead, workers in line_up(b"workers", lease):
            shards = list(range(ahead, SHARDS, workers))
            if shards != current:
                current = shards
                print("shards:", *shards)


run(main)
