"""A busy client goes on asking its seeds which cluster they name."""

import asyncio
import time
from functools import partial

import pytest
from stubs import client_of, repeat, routed, stubs, table, until

import seqsvr


@pytest.fixture(autouse=True)
def _frequent_checks(monkeypatch):
    monkeypatch.setattr("seqsvr._seedcheck.CHECK_EVERY", 0.05)
    monkeypatch.setattr("seqsvr._seedcheck.SUSPECT_EVERY", 0.05)


def calls(client):
    return partial(client.space("uid").alloc, 1)


async def first_refusal(client):
    with pytest.raises(seqsvr.RefusedError) as raised:
        await until(lambda: False, calls(client))
    return raised.value


def other_cluster(client):
    return client._state(asyncio.get_running_loop()).backend._transport.nodes.other_cluster


async def test_calls_and_watches_fail_until_a_balancer_leads_back_to_their_cluster():
    async with routed(1, 1, token="t") as (client, (seed,), _), client.space("chat").watch(["a"]) as watch:
        assert (await anext(watch)).current == 100
        assert await client.new_ids("uuid4") == ["100"]
        seed.cluster = "two"
        assert "lead to the cluster with ID two, not one" in str(await first_refusal(client))
        for call in (client.new_ids("uuid4"), asyncio.wait_for(anext(watch), 10)):
            with pytest.raises(seqsvr.RefusedError, match="wrong_cluster"):
                await call
        seed.cluster = "one"
        await until(lambda: not other_cluster(client), lambda: client.space("uid").alloc_many([1]))
        assert (await calls(client)()).first == 100
    assert not any("authorization" in seen.headers for seen in seed.seen if seen.method == "HEAD")


@pytest.mark.parametrize("routes", ["hidden", "unusable"])
async def test_a_client_without_routes_notices_a_balancer_that_keeps_old_connections(routes):
    async with stubs(2) as (seed, node), client_of(seed) as client:
        seed.table, node.cluster = table(node.address) if routes == "unusable" else None, "other"
        await until(lambda: routes == "hidden" or node.accepted, calls(client))
        await calls(client)()
        seed.cluster = "two"
        assert (await first_refusal(client)).kind == "wrong_cluster"


async def test_a_watch_alone_notices_another_cluster():
    async with stubs(1) as (seed,), client_of(seed) as client, client.space("chat").watch(["a"]) as watch:
        await anext(watch)
        seed.cluster = "two"
        with pytest.raises(seqsvr.RefusedError, match="wrong_cluster"):
            await asyncio.wait_for(anext(watch), 10)


async def test_a_client_that_has_learned_no_cluster_id_sends_no_check():
    async with stubs(1) as (seed,), client_of(seed) as client:
        seed.status = 503
        with pytest.raises(seqsvr.UnavailableError):
            await client.space("uid").alloc(1, timeout=0.3)
        assert seed.count("HEAD") == 0


async def test_the_first_foreign_seed_makes_the_client_ask_the_others_at_once(monkeypatch):
    async with routed(3, 1) as (client, seeds, _):
        await until(lambda: all(seed.count("HEAD") for seed in seeds), calls(client))
        monkeypatch.setattr("seqsvr._seedcheck.CHECK_EVERY", 3600)
        for seed in seeds:
            seed.cluster, seed.table = "two", None
        await asyncio.sleep(0.3)
        await calls(client)()
        await until(lambda: other_cluster(client))


@pytest.mark.parametrize("other", ["one", ""], ids=["ours", "nameless"])
async def test_a_minority_of_foreign_seeds_changes_nothing(other, caplog):
    async with routed(3, 1) as (client, (first, second, _), _):
        first.cluster, second.cluster = "two", other
        before = first.count("HEAD")
        await until(lambda: first.count("HEAD") >= before + 30, calls(client))
        assert (await calls(client)()).first == 100
    assert [message for message in caplog.messages if other or "have failed in a row" not in message] == []


async def test_a_seed_that_leads_to_both_clusters_has_no_vote():
    async with routed(1, 1) as (client, (seed,), _):
        answer, before = seed.answer, seed.count("HEAD")
        seed.answer = lambda writer, seen, body, cluster: answer(
            writer, seen, body, "two" if seen.method == "HEAD" and seen.connection % 10 else cluster
        )
        await until(lambda: seed.count("HEAD") >= before + 30, calls(client))
        assert not other_cluster(client)


async def test_checks_keep_their_pace_and_no_connection(monkeypatch):
    monkeypatch.setattr("seqsvr._seedcheck.CHECK_EVERY", 0.2)
    began = time.monotonic()
    async with routed(1, 1) as (client, (seed,), _):
        await until(lambda: seed.count("HEAD") == 3, calls(client))
        assert time.monotonic() - began >= 0.6
        await until(lambda: not seed.open)


async def test_an_idle_client_sends_no_check():
    async with routed(1, 1) as (_, (seed,), _):
        before = seed.accepted
        await asyncio.sleep(0.3)
        assert seed.accepted <= before + 1  # The last call may have started one.


async def test_a_silent_seed_gets_one_check_at_a_time():
    async with routed(1, 1) as (client, (seed,), _):
        seed.ignores, before = lambda _: True, seed.count("HEAD")
        await until(lambda: seed.count("HEAD") > before, calls(client))
        await repeat(0.3, calls(client))
        assert seed.count("HEAD") == before + 1


async def test_congestion_starts_no_check():
    async with routed(1, 1) as (client, (seed,), (node,)):
        node.extra, before = "Seqsvr-Congested: 1\r\n", seed.accepted
        await repeat(0.3, calls(client))
        assert seed.accepted <= before + 1


@pytest.mark.parametrize("options", [{"cluster_id": "one"}, {"discovery": False}], ids=["configured", "undiscovered"])
async def test_every_client_notices_a_balancer_that_keeps_old_connections(options):
    async with stubs(1) as (seed,), client_of(seed, **options) as client:
        await repeat(0.2, calls(client))
        seed.cluster = "two"
        assert (await first_refusal(client)).kind == "wrong_cluster"


async def test_a_seed_whose_checks_keep_failing_causes_one_warning_for_each_run_of_failures(caplog):
    async with routed(1, 1) as (client, (seed,), _):
        warned_before, answer = [], seed.answer

        async def answer_some(writer, seen, body, cluster):
            if seen.method == "HEAD":
                warned_before.append(len(caplog.messages))
                cluster = cluster if len(warned_before) in (3, 8) else ""
            await answer(writer, seen, body, cluster)

        seed.answer = answer_some
        await until(lambda: len(warned_before) >= 12, calls(client))
    assert warned_before[:12] == [0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 1, 2]
    assert caplog.messages[0].startswith(f"3 checks of the seed {seed.address} have failed in a row")
    assert caplog.messages[0].endswith("HTTP status 200 without a cluster ID")


async def test_a_token_follows_only_a_probe_that_shows_no_wish_for_tls():
    async with stubs(1) as (seed,):
        for status in (400, 308):
            seed.cluster, seed.status = "", status
            async with client_of(seed, token="t") as client:
                with pytest.raises(seqsvr.RefusedError, match="unexpected_reply"):
                    await calls(client)()
        seed.cluster, seed.status = "one", 200
        async with client_of(seed, token="t") as client:
            await calls(client)()
    assert [seen.headers.get("authorization") for seen in seed.seen] == [None, None, None, "bearer t"]
