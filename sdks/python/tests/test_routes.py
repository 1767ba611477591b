"""The lookup of routes, and the admission of calls that span Sets."""

import asyncio
import gc
import json
import math
from pathlib import Path

import pytest

from seqsvr._backend import Lane
from seqsvr._choice import Choice
from seqsvr._config import Credentials
from seqsvr._discovery import Discovery
from seqsvr._gate import Ticket
from seqsvr._nodes import AVOID_SILENT, Nodes
from seqsvr._pass import Pass
from seqsvr._router import Router
from seqsvr._routetable import RouteTable, position_of
from seqsvr._transport import Request, Transport

VECTORS = json.loads((Path(__file__).parents[2] / "conformance/routes.json").read_bytes())


def test_lookups_match_the_shared_vectors() -> None:
    routes = RouteTable(VECTORS["table"], lambda name, owner: (name, owner))
    spaces = {space["name"]: space for space in VECTORS["table"]["spaces"]}
    for want in VECTORS["keys"]:
        assert str(position_of(spaces[want["space"]], want["key"])) == (want["position"] or "None"), want
        assert (routes.lookup(want["space"], want["key"]) or ("", "")) == (want["set"], want["owner"]), want


def test_a_seed_is_asked_before_all_stale_addresses_of_a_set_have_failed() -> None:
    nodes = Nodes({"urls": "http://127.0.0.1:1"}, has_tls=False)
    stale = list(nodes.discover(["127.0.0.1:2", "127.0.0.1:3", "127.0.0.1:4"]).values())
    for node in stale:
        node.reachable = True
    choice = Choice(nodes)
    choice.set_nodes(stale)
    for now in (0, 2):
        assert not choice.pick(now, down=False).seed
        choice.avoid(now, choice.pick(now, down=False), AVOID_SILENT)
    assert choice.pick(4, down=False).seed


def test_a_delayed_fetch_can_be_cancelled_and_ends_silently_with_its_loop(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        nodes = Nodes({"urls": "http://127.0.0.1:1"}, has_tls=False)
        request = Request(nodes.current, "", dict, 1)
        request.routes = ["1", "s1", "1"]
        Discovery(Transport(nodes, Credentials({})), Router(loop)).heard(request, silent=False)

    monkeypatch.setattr("seqsvr._discovery.START_DELAY", 3600)
    loop = asyncio.new_event_loop()
    loop.run_until_complete(main())
    assert len(asyncio.all_tasks(loop)) == 1
    loop.close()
    gc.collect()
    assert not asyncio.all_tasks(loop)
    assert "Discovery" not in caplog.text


def test_a_call_that_spans_sets_waits_whole_and_only_later_writes_of_its_keys_wait_for_it() -> None:
    async def main() -> None:
        router, lane = Router(asyncio.get_running_loop()), Lane("alloc", "uid")
        router.install(VECTORS["table"], Nodes({"urls": "http://127.0.0.1"}, has_tls=False), {})
        started: list[str] = []

        def call(name: str, *keys: int) -> Pass:
            pass_ = Pass(router, 10, math.inf, lambda _: started.append(name))
            pass_.enter(0, lane, keys, lambda: None)
            return pass_

        state = router.lookup(lane, [1])[0].state
        tickets = [Ticket(512, 0, 0, lambda _: None) for _ in range(2)]
        for ticket in tickets:
            state.gate_of(lane).take(0, ticket)
        call("wide", 1, 2001)
        cancelled = call("cancelled", 2001)
        call("later", 2001)
        call("unrelated", 2002)
        cancelled.leave()
        state.down = True
        call("beside a down Set", 3, 2003)
        assert started == ["unrelated", "beside a down Set"]
        for ticket in tickets:
            state.gate_of(lane).leave(ticket)
        await asyncio.sleep(0)
        assert started[2:] == ["wide", "later"]
        assert not router.order.last

    asyncio.run(main())
