"""Uses one client and one watch before, during and after forks, and checks that a key counts 1..n."""

import asyncio
import multiprocessing
import uuid

import seqsvr

KEY = f"fork-{uuid.uuid4()}"
CALLS = 20
blocking = seqsvr.Client().space("chat")
asynchronous = seqsvr.AsyncClient().space("chat")


async def allocate_with_asyncio() -> list[int]:
    return [(await asynchronous.alloc(KEY)).first for _ in range(CALLS)]


def allocate(_: int) -> list[int]:
    return [blocking.alloc(KEY).first for _ in range(CALLS)] + asyncio.run(allocate_with_asyncio())


with blocking.watch([KEY]) as watch:
    numbers = allocate(0)
    with multiprocessing.get_context("fork").Pool(3) as pool:
        children = pool.map_async(allocate, range(3))
        numbers += allocate(0)
        numbers += [number for child in children.get(timeout=60) for number in child]
    numbers += allocate(0)
    assert sorted(numbers) == list(range(1, len(numbers) + 1)), numbers
    update = watch.poll(30)
    while update and update.current < len(numbers):
        update = watch.poll(30)
    assert update, "the parent's watch has stalled"
