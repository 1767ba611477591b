"""Tests of the blocking client's background thread, and of name resolution."""

import asyncio
import contextlib
import json
import os
import socket
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

import seqsvr
from seqsvr import _background
from seqsvr._requestid import new_request_id


class Node(ThreadingHTTPServer):
    """Gives every key the number 1, and records the keys."""

    def __init__(self) -> None:
        self.keys: list[str] = []
        node = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                keys = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["keys"]
                node.keys += keys
                results = [{"key": key, "first": 1, "count": 1, "prev": 0, "replayed": False} for key in keys]
                self.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n" + json.dumps({"results": results}).encode())

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://localhost:{self.server_port}"


@pytest.fixture
def node() -> Iterator[Node]:
    with Node() as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.shutdown()


def test_a_call_ends_by_its_deadline_while_the_thread_is_stuck_and_is_never_sent(node: Node) -> None:
    released = threading.Event()
    with seqsvr.Client(urls=node.url, attempt_timeout=60) as client:
        _background.loop().call_soon_threadsafe(released.wait)
        try:
            with pytest.raises(seqsvr.UnavailableError) as caught:
                client.space("conv").alloc("ended", timeout=0.05)
        finally:
            released.set()
        client.space("conv").alloc("later")
    assert (caught.value.may_have_allocated, node.keys) == (False, ["later"])


def test_the_thread_survives_an_exit(node: Node) -> None:
    with seqsvr.Client(urls=node.url) as client:
        _background.loop().call_soon_threadsafe(sys.exit)
        assert client.space("conv").alloc("a").first == 1


def test_a_thread_can_connect_after_the_main_thread_has_ended(node: Node) -> None:
    program = """
import threading, seqsvr
def consume():
    threading.main_thread().join()
    print(seqsvr.Client().space("conv").alloc("a").first)
threading.Thread(target=consume).start()
"""
    env = {"PYTHONPATH": str(Path(seqsvr.__file__).parents[1]), "SEQ_URLS": node.url}
    assert subprocess.run([sys.executable, "-c", program], env=env, capture_output=True, timeout=60).stdout == b"1\n"


def test_names_are_resolved_while_the_default_executor_is_full(node: Node) -> None:
    async def main() -> int:
        released = threading.Event()
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        busy = asyncio.get_running_loop().run_in_executor(None, released.wait)
        try:
            async with seqsvr.AsyncClient(urls=node.url) as client:
                return (await client.space("conv").alloc("a")).first
        finally:
            released.set()
            await busy

    assert asyncio.run(main()) == 1


def test_a_name_that_does_not_resolve_is_the_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*args: object, **kwargs: object) -> None:
        raise socket.gaierror("no such name")

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    with seqsvr.Client(urls="http://localhost:1") as client, pytest.raises(seqsvr.UnavailableError, match="no such name"):
        client.space("conv").alloc("a", timeout=1)


def test_a_thread_that_cannot_start_is_the_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*args: object) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr("seqsvr._addresses.start_thread", fail)
    client = seqsvr.Client(urls="http://localhost:1", attempt_timeout=60)
    with client, pytest.raises(seqsvr.UnavailableError, match="can't start new thread"):
        client.space("conv").alloc("a", timeout=1)


def failing_twice(error: type[BaseException]) -> Callable[[], str]:
    """Returns a token function that fails as many requests as a queue may have in flight."""
    failures = [error] * 2

    def token() -> str:
        if failures:
            raise failures.pop()
        return "t"

    return token


def test_a_cancelled_token_function_fails_only_its_own_calls(node: Node) -> None:
    with seqsvr.Client(urls=node.url, token=failing_twice(asyncio.CancelledError), attempt_timeout=60) as client:
        for key in "ab":
            with pytest.raises(seqsvr.RefusedError, match="no usable token: CancelledError"):
                client.space("conv").alloc(key)
        client.space("conv").alloc("a")
    assert node.keys == ["a"]


def test_an_interrupted_token_function_stops_the_loop_and_its_call_goes_on_with_the_loop(node: Node) -> None:
    client = seqsvr.AsyncClient(urls=node.url, token=failing_twice(KeyboardInterrupt), attempt_timeout=60)
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        call = loop.create_task(client.space("conv").alloc("a"))
        for _ in range(2):
            with pytest.raises(KeyboardInterrupt):
                loop.run_until_complete(call)
        assert loop.run_until_complete(call).first == 1
        loop.run_until_complete(client.close())


def test_a_forked_child_makes_request_ids_of_its_own() -> None:
    parent = new_request_id()
    if (child := os.fork()) == 0:
        os._exit(new_request_id()[19:26] == parent[19:26])
    assert os.waitpid(child, 0)[1] == 0


def test_copies_of_a_process_with_its_pid_share_no_request_id(monkeypatch: pytest.MonkeyPatch) -> None:
    pid = os.getpid()
    monkeypatch.setattr(os, "getpid", lambda: pid)
    new_request_id()
    read, write = os.pipe()
    for _ in range(3):
        if (child := os.fork()) == 0:
            os.write(write, f"{new_request_id()}\n".encode())
            os._exit(0)
        os.waitpid(child, 0)
    os.close(write)
    with os.fdopen(read) as ids:
        assert len(set(ids)) == 3


def test_uuids_and_none_are_accepted(node: Node) -> None:
    room = uuid.uuid4()
    with seqsvr.Client(urls=node.url, token=None, cluster_id=None, timeout=None) as client:
        assert client.space("conv").alloc(room, request_id=uuid.uuid4()).key == str(room)
