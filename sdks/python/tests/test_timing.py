"""The hook and the error of a timeout say where a call's time went."""

import asyncio
import re

import pytest
from stubs import client_of, routed, stubs, until

import seqsvr
from seqsvr._timing import node_time


@pytest.mark.parametrize(
    ("header", "milliseconds"),
    [
        ("seqsvr;dur=412.5, queue;dur=0.2, store;dur=411.8", 412.5),
        ('cdn;dur=7;desc="a, seqsvr;dur=1,", seqsvr ; desc="b;dur=2;" ; DUR = "30"', 30),
        ("notseqsvr;dur=1, seqsvr2;dur=1, ;", 0),
        *((f"seqsvr;dur={value}", 0) for value in ("", "-1", "nan", "inf", "1e999", "9" * 400, "12ms", "1_0")),
    ],
)
def test_only_a_well_formed_metric_of_seqsvr_counts(header, milliseconds):
    assert node_time(header) == milliseconds / 1000


def test_an_event_can_be_made_and_matched_with_its_first_six_fields():
    match seqsvr.CallEvent("alloc", "uid", 1, 0.5, 1, None):
        case seqsvr.CallEvent("alloc", "uid", 1, 0.5, 1, None, node="", queued=0, node_time=0):
            return
    pytest.fail("the event does not match")


async def test_the_hook_gets_the_node_and_the_times_of_the_key_that_finished_last():
    events = []
    async with routed(1, 2, on_call=events.append) as (client, _, (slow, quick)):
        slow.delay, slow.extra = 0.3, "Server-Timing: a;dur=1\r\nServer-Timing: seqsvr;dur=250\r\nServer-Timing: b;dur=2\r\n"
        await asyncio.gather(client.space("uid").alloc_many([1, 256]), client.space("uid").alloc(257))
    assert [(event.node, event.node_time) for event in events[-2:]] == [(quick.address, 0), (slow.address, 0.25)]
    assert 0 < events[-1].queued < events[-1].duration - 0.29


async def test_a_call_that_follows_an_earlier_write_of_its_key_is_queued_meanwhile():
    events = []
    async with stubs(1) as (node,), client_of(node, on_call=events.append) as client:
        node.delay = 0.5
        first = asyncio.create_task(client.space("uid").alloc(1))
        await until(lambda: node.seen)
        await asyncio.gather(first, client.space("uid").alloc(1))
    assert 0.1 < events[1].queued < events[1].duration - 0.49


async def test_a_timeout_names_the_attempts_and_the_time_in_the_last_error_reply():
    events = []
    async with stubs(1) as (node,), client_of(node, on_call=events.append) as client:
        node.status, node.extra = 503, "Server-Timing: seqsvr;dur=400.2\r\n"
        with pytest.raises(seqsvr.UnavailableError) as caught:
            await client.space("uid").alloc(1, timeout=1)
    spent = rf" \((\d+) ms in the client's queue, then (\d+) ms in \d+ attempts, the last at {node.address}, which reported 400 ms\)"
    queued, rest = re.fullmatch("the timeout has passed: .*" + spent, caught.value.message).groups()
    assert 999 <= int(queued) + int(rest) <= 1000 * events[0].duration + 1
    assert (events[0].node, events[0].node_time) == (node.address, pytest.approx(0.4002))


async def test_a_timeout_in_silence_reports_no_time_of_the_node():
    async with stubs(1) as (node,), client_of(node) as client:
        node.ignores = lambda _: True
        with pytest.raises(seqsvr.UnavailableError, match=rf"ms in 1 attempt, the last at {node.address}\)"):
            await client.space("uid").alloc(1, timeout=0.5)


async def test_a_call_that_never_connects_has_no_node_and_was_queued_throughout():
    events = []
    async with stubs(1) as (gone,):
        client = client_of(gone, on_call=events.append)
    with pytest.raises(seqsvr.UnavailableError, match=r"cannot connect.* \(\d+ ms in the client's queue; nothing was sent\)$"):
        await client.space("uid").alloc(1, timeout=0.5)
    await client.close()
    assert (events[0].node, events[0].queued, events[0].node_time) == ("", events[0].duration, 0)


async def test_a_call_that_times_out_at_a_full_window_says_that_nothing_was_sent():
    async with stubs(1) as (node,), client_of(node) as client:
        uid = client.space("uid")
        _, (error, *_) = await asyncio.gather(uid.alloc_many(range(2000)), uid.alloc_many(range(200), timeout=1e-9))
    assert re.fullmatch(
        r"the timeout has passed: no node has answered yet \(\d+ ms in the client's queue; nothing was sent\)", error.message
    )
