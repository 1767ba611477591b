"""Calls and watches on a dropped space end with the node's message, and are not retried."""

import json

import pytest
from stubs import client_of, stubs

import seqsvr

PROBLEM = {
    "status": 400,
    "kind": "invalid_argument",
    "detail": 'space "inbox" was dropped, and its name cannot be used again: use another space',
    "remedy": "correct the call",
    "may_have_allocated": False,
}


async def refuse(writer, *_):
    text = json.dumps(PROBLEM)
    writer.write(f"HTTP/1.1 400 Bad Request\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())


def is_final(error):
    return isinstance(error, seqsvr.RefusedError) and error.kind == "invalid_argument" and PROBLEM["detail"] in str(error)


async def test_each_call_is_refused_after_one_request():
    async with stubs(2) as nodes, client_of(*nodes) as client:
        for node in nodes:
            node.answer = refuse
        inbox = client.space("inbox")
        calls = [(inbox.alloc,), (inbox.current,), (inbox.gaps,), (inbox.diff, 1), (inbox.advance, 9)]
        for call, *arguments in calls:
            with pytest.raises(seqsvr.RefusedError, check=is_final) as caught:
                await call("a", *arguments)
            assert not caught.value.may_have_allocated
        assert [is_final(error) for error in await inbox.alloc_many(["a", "b"])] == [True, True]
        assert sum(len(node.seen) for node in nodes) == len(calls) + 1


async def test_a_new_watch_is_refused_after_one_request():
    async with stubs(1) as (node,), client_of(node) as client:
        node.answer = refuse
        with pytest.raises(seqsvr.RefusedError, check=is_final):
            await anext(client.space("inbox").watch(["a"]))
        assert len(node.seen) == 1


async def test_an_open_watch_reports_the_error_for_each_key_and_is_refused_a_further_key():
    async def drop_during_stream(writer, *_):
        events = "".join(f"data: {json.dumps({'key': key, 'error': PROBLEM})}\n\n" for key in "ab")
        writer.write(f"HTTP/1.1 200 OK\r\n\r\n{events}".encode())
        node.answer = refuse

    async with stubs(1) as (node,), client_of(node) as client, client.space("inbox").watch(["a", "b"]) as watch:
        node.answer = drop_during_stream
        updates = [await anext(watch) for _ in range(2)]
        assert [(update.key, is_final(update.error)) for update in updates] == [("a", True), ("b", True)]
        watch.add(["c"])
        with pytest.raises(seqsvr.RefusedError, check=is_final):
            await anext(watch)
        assert node.count("POST") == 2
