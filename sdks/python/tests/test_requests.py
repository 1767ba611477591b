"""Tests against scripted nodes, for what a real cluster does not show on demand."""

import asyncio
import contextlib
import itertools
import json
import ssl
import subprocess

import pytest
from stubs import client_of, stubs

import seqsvr
from seqsvr._addresses import Addresses
from seqsvr._backend import Entry
from seqsvr._connection import Connection


class Node:
    """Answers allocations once `answering` is set, and records their bodies."""

    def __init__(self, cluster="one"):
        self.cluster = cluster
        self.status = 200
        self.requests = asyncio.Queue()
        self.connections = 0
        self.answering = asyncio.Event()
        self.answering.set()

    async def serve(self, reader, writer):
        self.connections += 1
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
            while True:
                lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().splitlines()
                headers = dict(line.split(": ", 1) for line in lines[1:-1])
                if lines[0].startswith("head"):
                    writer.write(f"HTTP/1.1 404 X\r\nSeqsvr-Cluster-Id: {self.cluster}\r\n\r\n".encode())
                    continue
                body = json.loads(await reader.readexactly(int(headers["content-length"])))
                self.requests.put_nowait(body)
                await self.answering.wait()
                status, text = self.answer(headers, body)
                writer.write(
                    f"HTTP/1.1 {status} X\r\nSeqsvr-Cluster-Id: {self.cluster}\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()
                )

    def answer(self, headers, body):
        if headers.get("seqsvr-cluster-id", self.cluster) != self.cluster:
            return 421, json.dumps({"kind": "wrong_cluster", "detail": "", "remedy": "", "may_have_allocated": False})
        if self.status != 200:
            return self.status, "<html>from a proxy</html>"
        return 200, json.dumps({"results": [{"key": key, "first": 1, "count": 1, "prev": 0, "replayed": False} for key in body["keys"]]})


def with_nodes(count, **options):
    """Runs a coroutine as a test, with a space whose client has that many nodes."""

    def decorate(scenario):
        async def main():
            nodes = [Node() for _ in range(count)]
            servers = [await asyncio.start_server(node.serve, "127.0.0.1", 0) for node in nodes]
            urls = [f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/" for server in servers]
            async with seqsvr.AsyncClient(urls=urls, attempt_timeout=60, timeout=60, **options) as client:
                await scenario(client.space("conv"), *nodes)
            for server in servers:
                server.close()

        return lambda: asyncio.run(main())

    return decorate


@with_nodes(1)
async def test_concurrent_calls_share_a_request_and_later_ones_the_connection(conv, node):
    await asyncio.gather(*(conv.alloc(str(i), 1 + i % 2) for i in range(64)))
    body = node.requests.get_nowait()
    assert (body["counts"], len(set(body["request_ids"]))) == ([1, 2] * 32, 64)
    await conv.alloc("a")
    assert (node.requests.qsize(), node.connections) == (1, 1)


@with_nodes(1)
async def test_large_calls_are_split_below_the_body_limit(conv, node):
    keys = [f"{i:\x01>128}" for i in range(3000)]
    assert [result.key for result in await conv.alloc_many(keys)] == keys
    while not node.requests.empty():
        assert len(json.dumps(node.requests.get_nowait())) < 256 << 10


@with_nodes(1)
async def test_a_timeout_or_cancellation_affects_only_its_caller(conv, node):
    node.answering.clear()
    patient, cancelled = asyncio.create_task(conv.alloc("patient")), asyncio.create_task(conv.alloc("cancelled"))
    await node.requests.get()
    second = asyncio.create_task(conv.alloc("second"))
    await node.requests.get()
    cancelled.cancel()
    with pytest.raises(seqsvr.UnavailableError) as caught:
        await conv.alloc("queued", timeout=0.01)
    assert not caught.value.may_have_allocated
    node.answering.set()
    assert [(await call).key for call in (patient, second)] == ["patient", "second"]
    assert node.requests.empty()


@with_nodes(1)
async def test_a_proxys_error_is_retried_with_the_same_id_and_leaves_doubt(conv, node):
    node.status = 502
    call = asyncio.create_task(conv.alloc("a"))
    first, again = await node.requests.get(), await node.requests.get()
    node.status = 403
    with pytest.raises(seqsvr.RefusedError) as caught:
        await call
    assert caught.value.may_have_allocated
    assert first["request_ids"] == again["request_ids"] == [caught.value.request_id]


def test_a_refusing_address_does_not_keep_the_client_through_its_connection(monkeypatch):
    async def look_up(host):
        return ["127.0.0.1", "127.0.0.2"]

    async def main():
        refusing, healthy = Node(), Node()
        refusing.status = 503
        async with await asyncio.start_server(refusing.serve, "127.0.0.1", 0) as first:
            port = first.sockets[0].getsockname()[1]
            second = await asyncio.start_server(healthy.serve, "127.0.0.2", port)
            async with second, seqsvr.AsyncClient(urls=[f"http://seqsvr.test:{port}"], attempt_timeout=60, timeout=10) as client:
                assert (await client.space("conv").alloc("a")).first == 1
        assert (refusing.requests.qsize(), healthy.requests.qsize()) == (1, 1)

    monkeypatch.setattr("seqsvr._addresses._look_up", look_up)
    asyncio.run(main())


@with_nodes(3)
async def test_only_a_majority_of_the_addresses_fails_the_client(conv, *nodes):
    await conv.alloc("a")
    first, second, third = sorted(nodes, key=lambda node: -node.connections)
    first.cluster, second.status, third.status = "two", 503, 503
    with pytest.raises(seqsvr.UnavailableError):
        await conv.alloc("a", timeout=0.3)
    second.cluster = "two"
    with pytest.raises(seqsvr.RefusedError, match="wrong_cluster"):
        await conv.alloc("a")


@with_nodes(2, cluster_id="two")
async def test_a_configured_cluster_never_changes(conv, *_):
    with pytest.raises(seqsvr.RefusedError, match="wrong_cluster"):
        await conv.alloc("a")


@pytest.mark.parametrize(
    "options", [{"token": "secret\r\nX: y"}, {"urls": "https://me:secret@host"}, {"urls": "host:7180"}, {"urls": []}, {"ca_file": "/none"}]
)
def test_bad_options_are_refused_without_showing_secrets(options):
    with pytest.raises(ValueError) as caught:
        seqsvr.Client(**options)
    assert "secret" not in str(caught.value)


@with_nodes(1)
async def test_status_400_without_a_seqsvr_error_suggests_https(conv, node):
    node.status = 400
    with pytest.raises(seqsvr.RefusedError, match=r"unexpected_reply.*https://"):
        await conv.alloc("a")


async def attempt(reply, server_tls=None):
    async def serve(reader, writer):
        with contextlib.closing(writer):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(reply)

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=server_tls)
    with contextlib.closing(server), contextlib.closing(Connection()) as connection:
        connection.expire_in(30)
        await connection.connect(
            Addresses("127.0.0.1"), server.sockets[0].getsockname()[1], ssl.create_default_context() if server_tls else None
        )
        await connection.head("/", "node")


@pytest.mark.parametrize("reply", [b"", b"-ERR unknown command\r\n"])
def test_a_missing_http_reply_suggests_the_port(reply):
    with pytest.raises(ConnectionError, match="HTTP port"):
        asyncio.run(attempt(reply))


def test_an_untrusted_certificate_names_the_ca_option(tmp_path):
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node -keyout key -out cert"
    subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    with pytest.raises(ConnectionError, match="ca_file or SEQ_CA"):
        asyncio.run(attempt(b"", tls))


@pytest.mark.parametrize("blocking", [False, True])
async def test_a_tracer_may_await_each_task_in_a_coroutine_of_its_own(blocking, monkeypatch):
    create_task = asyncio.BaseEventLoop.create_task

    async def traced(work):
        return await work

    def create_traced_task(loop, work, **options):
        return create_task(loop, traced(work), **options)

    monkeypatch.setattr(asyncio.BaseEventLoop, "create_task", create_traced_task)
    async with stubs(1) as (node,), client_of(node) as client:
        with seqsvr.Client(urls=f"http://{node.address}") as other:
            call = asyncio.to_thread(other.space("uid").alloc, 1) if blocking else client.space("uid").alloc(1)
            assert (await call).first == 100


async def test_the_work_on_a_key_does_not_grow_with_the_keys_behind_it(monkeypatch):
    looks, sendable = itertools.count(), Entry.sendable.fget
    monkeypatch.setattr(Entry, "sendable", property(lambda entry: next(looks) >= 0 and sendable(entry)))
    async with stubs(1) as (node,), client_of(node, timeout=120) as client:
        results = await client.space("uid").alloc_many([1] * 30_000)
    assert {result.first for result in results} == {100}
    assert next(looks) < 5 * len(results)
