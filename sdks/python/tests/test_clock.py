"""An application's test may stop the clock. The conformance suite repeats these cases with freezegun."""

import asyncio
import threading
import time

import pytest
from stubs import stubs

import seqsvr
from seqsvr.testing import Fake

REAL_CLOCK = time.monotonic


@pytest.fixture(autouse=True)
def _stopped_clock(monkeypatch):
    monkeypatch.setattr(time, "monotonic", lambda: 1.8e9)


async def test_the_blocking_client_retries_watches_and_times_out():
    def use(node):
        with seqsvr.Client(urls=f"http://{node.address}", attempt_timeout=0.2) as client:
            chat = client.space("chat")
            node.ignores = lambda _: len(node.seen) == 1
            assert chat.alloc("a").first == 100
            with chat.watch(["a"]) as watch:
                assert watch.poll(10).current == 100
                assert watch.poll(0.01) is None

    asyncio.get_running_loop().time = REAL_CLOCK  # for the stub
    async with stubs(1) as (node,):
        await asyncio.to_thread(use, node)


async def test_the_fake_reports_changes_from_any_thread_without_a_timer():
    fake, loop, test = Fake(), asyncio.get_running_loop(), asyncio.current_task()
    watchdog = threading.Timer(30, loop.call_soon_threadsafe, [test.cancel])
    watchdog.start()
    try:
        async with fake.async_client() as client, client.space("uid").watch(["7"]) as watch:
            assert await anext(watch) == seqsvr.Update("7", 0)
            await client.space("uid").alloc(7)
            assert (await anext(watch)).current == 1
            threading.Thread(target=fake.skip, args=("uid", 7, 10)).start()
            assert (await anext(watch)).current == 11
    finally:
        watchdog.cancel()
