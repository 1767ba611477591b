"""Which connections a client keeps."""

import asyncio
import time
from functools import partial

from stubs import client_of, routed, stubs, table, until


async def test_a_call_waits_for_one_dead_connection_at_most():
    async with routed(1, 3, attempt_timeout=0.5) as (client, seeds, nodes):
        for stub in seeds + nodes:
            stub.dropped, stub.seen = set(stub.open), []
        await client.space("uid").alloc(1)
        assert sum(seen.connection in stub.dropped for stub in seeds + nodes for seen in stub.seen) == 1


async def test_a_silent_check_closes_no_other_connection(monkeypatch):
    monkeypatch.setattr("seqsvr._request.BACKGROUND_TIMEOUT", 0.2)
    async with stubs(2) as (seed, node), client_of(seed) as client:
        seed.table, node.ignores = table(seed.address, node.address), lambda _: True
        await client.space("uid").alloc(1)
        await until(lambda: node.accepted)
        await until(lambda: not node.open)
        before = seed.accepted
        await client.space("uid").alloc(1)
        assert seed.accepted == before


async def test_a_client_of_an_exact_space_keeps_connections_to_one_node():
    async with stubs(4) as (seed, *nodes), client_of(seed) as client:
        seed.table = table(*(node.address for node in nodes))
        await until(lambda: all(node.count("GET") for node in nodes), partial(client.space("chat").alloc, "a"))
        await until(lambda: any(node.count("POST") for node in nodes), partial(client.space("chat").alloc, "a"))
        await until(lambda: [bool(stub.open) for stub in (seed, *nodes)].count(True) == 1)


async def test_a_seed_loses_the_connection_that_was_busy_when_routes_came_but_keeps_a_later_one():
    async with stubs(2) as (seed, node), client_of(seed) as client:
        seed.table, node.delay = table(node.address), 0.1
        await client.space("uid").alloc(1)
        await until(lambda: node.accepted)
        seed.delay = 1
        await client.space("uid").alloc(1)
        await until(lambda: not seed.open)
        seed.delay, before = 0, seed.accepted
        for _ in range(2):
            await client.new_ids("uuid4")
        assert seed.accepted == before + 1


async def test_an_idle_connection_is_closed_while_the_client_is_busy_with_another_node(monkeypatch):
    monkeypatch.setattr("seqsvr._pool.IDLE_SECONDS", 0.2)
    async with routed(1, 2) as (client, _, (_, unused)):
        await until(lambda: not unused.open, partial(client.space("uid").alloc, 1))


async def test_a_connection_is_not_used_after_the_process_was_frozen_beyond_the_idle_limit(monkeypatch):
    monkeypatch.setattr("seqsvr._pool.IDLE_SECONDS", 0.1)
    async with stubs(1) as (seed,), client_of(seed) as client:
        await client.space("uid").alloc(1)
        await asyncio.sleep(0)
        time.sleep(0.15)
        await client.space("uid").alloc(1, timeout=1)
        assert [seen.connection for seen in seed.seen] == [1, 2]
