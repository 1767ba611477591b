"""The lookup of routes."""

import asyncio
import gc
import json
from pathlib import Path

import pytest

from seqsvr._choice import Choice
from seqsvr._config import Credentials
from seqsvr._discovery import Discovery
from seqsvr._nodes import AVOID_SILENT, Nodes
from seqsvr._request import Request
from seqsvr._router import Router
from seqsvr._routetable import RouteTable, position_of
from seqsvr._transport import Transport

VECTORS = json.loads((Path(__file__).parents[2] / "conformance/routes.json").read_bytes())


def test_lookups_match_the_shared_vectors() -> None:
    routes = RouteTable(VECTORS["table"], lambda name, owner, _: (name, owner))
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
