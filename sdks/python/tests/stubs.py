"""Scripted nodes on loopback, which serve routes and allocations."""

import asyncio
import contextlib
import json
import time
from dataclasses import dataclass

import seqsvr


@dataclass
class Seen:
    """A request that a stub has received. Connections are numbered from 1."""

    method: str
    path: str
    headers: dict
    connection: int


class Stub:
    """A connection stays with the cluster that the stub had when it was opened, as at a load balancer."""

    def __init__(self):
        self.cluster = "one"
        self.table = None
        self.extra = ""
        """Further header lines of each reply."""
        self.status = 200
        self.delay = 0
        self.seen = []
        self.accepted = 0
        self.open = set()
        self.dropped = set()
        """The connections that answer no more, as if a gateway had forgotten them."""
        self.ignores = lambda seen: False

    def count(self, method, path=""):
        return sum(seen.method == method and seen.path.startswith(path) for seen in self.seen)

    async def serve(self, reader, writer):
        self.accepted += 1
        number, cluster = self.accepted, self.cluster
        self.open.add(number)
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
            while True:
                first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().splitlines()
                headers = dict(line.lower().split(": ", 1) for line in lines)
                body = json.loads(await reader.readexactly(int(headers.get("content-length", 0))) or "{}")
                seen = Seen(*first.split()[:2], headers, number)
                self.seen.append(seen)
                if number not in self.dropped and not self.ignores(seen):
                    await asyncio.sleep(self.delay)
                    await self.answer(writer, seen, body, cluster)
        self.open.discard(number)

    async def answer(self, writer, seen, body, cluster):
        """The numbers are 1 in cluster "two", and 100 in any other."""
        status, number = self.status, 1 if cluster == "two" else 100
        head = f"Seqsvr-Cluster-Id: {cluster}\r\n" * bool(cluster) + "Seqsvr-Routes: 1 s1 1\r\n" * bool(self.table) + self.extra
        if seen.headers.get("seqsvr-cluster-id", cluster) != cluster:
            status, reply = 421, {"kind": "wrong_cluster", "detail": "", "remedy": "", "may_have_allocated": False}
        elif seen.path.startswith("/v1/watch"):
            writer.write(f"HTTP/1.1 200 OK\r\n{head}\r\n".encode())
            while not writer.is_closing():
                writer.write(f"data: {json.dumps({'key': body['keys'][0], 'current': number})}\n\n".encode())
                await asyncio.sleep(0.01)
            raise ConnectionError
        elif seen.path.startswith("/v1/alloc"):
            reply = {"results": [{"key": key, "first": number, "count": 1, "prev": 0, "replayed": False} for key in body["keys"]]}
        else:
            reply = self.table if seen.path == "/v1/routes" else {"ids": [{"id": str(number)}]}
        text = json.dumps(reply)
        writer.write(f"HTTP/1.1 {status} X\r\n{head}Content-Length: {len(text)}\r\n\r\n{text * (seen.method != 'HEAD')}".encode())


def table(*addresses):
    """Makes a Set whose nodes take turns to own 256 keys of the space uid. The space chat is exact."""
    spaces = [
        {"name": name, "kind": kind, "exact": name == "chat", "unhashed": False, "ranges": [{"from": "0", "set": "s1"}]}
        for name, kind in (("uid", "uid"), ("chat", "name"))
    ]
    return {
        "map_version": 1,
        "spaces": spaces,
        "sets": [{"name": "s1", "version": 1, "nodes": addresses, "owners": [*range(len(addresses))]}],
    }


@contextlib.asynccontextmanager
async def stubs(count):
    started, servers = [Stub() for _ in range(count)], []
    for stub in started:
        servers.append(await asyncio.start_server(stub.serve, "127.0.0.1", 0))
        stub.port = servers[-1].sockets[0].getsockname()[1]
        stub.address = f"127.0.0.1:{stub.port}"
    try:
        yield started
    finally:
        # asyncio leaks a connection whose server closes between the accept and the start of its handler, three turns later.
        for server in servers:
            asyncio.get_running_loop().remove_reader(server.sockets[0])
        for _ in range(4):
            await asyncio.sleep(0)
        for server in servers:
            server.close()


def client_of(*seeds, **options):
    """By default the client has no token, so that its connections to a seed begin with no HEAD request."""
    return seqsvr.AsyncClient(**{"urls": [f"http://{seed.address}" for seed in seeds], "token": "", "attempt_timeout": 60} | options)


async def until(condition, step=None):
    """Repeats a step, which is usually a call, until the condition holds."""
    deadline = time.monotonic() + 10
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        if step:
            await step()
        await asyncio.sleep(0.005)


async def repeat(seconds, step):
    end = time.monotonic() + seconds
    await until(lambda: time.monotonic() > end, step)


@contextlib.asynccontextmanager
async def routed(seed_count, node_count, **options):
    """Yields a client, its seeds and the nodes of its table, once it has called each of those nodes."""
    async with stubs(seed_count) as seeds, stubs(node_count) as nodes, client_of(*seeds, **options) as client:
        for stub in seeds + nodes:
            stub.table = table(*(node.address for node in nodes))
        keys = range(0, 256 * node_count, 256)
        await until(lambda: all(node.count("POST") for node in nodes), lambda: client.space("uid").alloc_many(keys))
        yield client, seeds, nodes
