"""Connects a Python client to the conformance suite. sdks/conformance/README.md has the protocol."""

import asyncio
import json
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from typing import Any

import seqsvr
from seqsvr.testing import Fake

Json = dict[str, Any]

BLOCKING = sys.argv[1] == "blocking"
OPTIONS = {
    "urls": "urls",
    "token": "token",
    "ca": "ca_file",
    "cert": "cert_file",
    "key": "key_file",
    "cluster_id": "cluster_id",
    "discovery": "discovery",
}

clients: dict[str, Any] = {}
watches: dict[str, Any] = {}
hook_calls: Counter[str] = Counter()
tasks: set[asyncio.Task[None]] = set()


def emit(message: Json) -> None:
    print(json.dumps(message), flush=True)


def spawn(work: Any) -> None:
    task = asyncio.create_task(work)
    tasks.add(task)
    task.add_done_callback(tasks.discard)


async def invoke(method: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    """Calls a method of either kind of client."""
    if BLOCKING:
        return await asyncio.to_thread(method, *args, **kwargs)
    result = method(*args, **kwargs)
    return await result if asyncio.iscoroutine(result) else result


def encode(value: Any) -> Any:
    match value:
        case seqsvr.SeqsvrError():
            return {"kind": value.kind, "message": str(value), "may_have_allocated": value.may_have_allocated}
        case seqsvr.Gap():
            return {"from": str(value.first), "to": str(value.last)}
        case seqsvr.Allocation():
            numbers = {"first": str(value.first), "count": value.count, "prev": str(value.prev)}
            return {**numbers, "replayed": value.replayed, "gap": encode(value.gap)}
        case seqsvr.ParsedId():
            return asdict(value)
        case seqsvr.Difference() | seqsvr.Advanced():
            return {name: encode(field) for name, field in asdict(value).items()}
        case list():
            return [encode(item) for item in value]
        case _:
            return str(value) if type(value) is int else value


def outcome(value: Any) -> Json:
    return {"error" if isinstance(value, seqsvr.SeqsvrError) else "ok": encode(value)}


def open_client(q: Json) -> None:
    options: Any = {name: q[field] for field, name in OPTIONS.items() if field in q}
    if "timeout_ms" in q:
        options["timeout"] = q["timeout_ms"] / 1000
    if "attempt_timeout_ms" in q:
        options["attempt_timeout"] = q["attempt_timeout_ms"] / 1000
    if "no_hook" not in q:
        options["on_call"] = lambda _: hook_calls.update([q["client"]])
    if "fake" in q:
        clients[q["client"]] = Fake().client(options["on_call"]) if BLOCKING else Fake().async_client(options["on_call"])
    else:
        clients[q["client"]] = seqsvr.Client(**options) if BLOCKING else seqsvr.AsyncClient(**options)


async def forward_updates(name: str, watch: Any) -> None:
    try:
        while update := await (asyncio.to_thread(next, watch, None) if BLOCKING else anext(watch, None)):
            news = {"error": encode(update.error)} if update.error else {"current": str(update.current)}
            emit({"watch": name, "key": update.key, **news})
    except seqsvr.SeqsvrError as error:
        emit({"watch": name, "error": encode(error)})


async def serve_space(q: Json, space: Any) -> Any:
    timeout = q["timeout_ms"] / 1000 if "timeout_ms" in q else None
    alloc = {"count": q.get("count", 1), "request_id": q.get("request_id"), "timeout": timeout}
    match q["op"]:
        case "alloc":
            return encode(await invoke(space.alloc, q["key"], **alloc))
        case "alloc_many":
            return [outcome(result) for result in await invoke(space.alloc_many, q["keys"], **alloc)]
        case "current_many":
            return [outcome(result) for result in await invoke(space.current_many, q["keys"], timeout=timeout)]
        case "current" | "gaps":
            return encode(await invoke(getattr(space, q["op"]), q["key"], timeout=timeout))
        case "diff":
            return encode(await invoke(space.diff, q["key"], q["last"], timeout=timeout))
        case "advance":
            return encode(await invoke(space.advance, q["key"], q["to"], if_none=q.get("if_none", False), timeout=timeout))
        case "watch":
            watches[q["watch"]] = await invoke(space.watch, q["keys"])
            spawn(forward_updates(q["watch"], watches[q["watch"]]))
            return {}
        case "bench":
            return await bench(q, lambda key: asyncio.to_thread(space.alloc, key) if BLOCKING else space.alloc(key))
    raise ValueError(f"unknown operation {q['op']}")


async def serve(q: Json) -> Any:
    match q["op"]:
        case "open":
            open_client(q)
        case "close":
            await invoke(clients[q["client"]].close)
        case "calls":
            return hook_calls[q["client"]]
        case "new_ids":
            return await invoke(
                clients[q["client"]].new_ids, q["kind"], q.get("count", 1), name=q.get("name"), conversation=q.get("conversation")
            )
        case "parse_id":
            return encode(await invoke(clients[q["client"]].parse_id, q["kind"], q["value"]))
        case "watch_add" | "watch_remove":
            await invoke(getattr(watches[q["watch"]], q["op"].removeprefix("watch_")), q["keys"])
        case "watch_close":
            await invoke(watches[q["watch"]].close)
        case "bench_redis":
            return await bench_redis(q)
        case _:
            return await serve_space(q, clients[q["client"]].space(q["space"]))
    return {}


async def bench(q: Json, allocate: Callable[[str], Awaitable[object]]) -> Json:
    numbers, running = 0, True

    async def caller(key: str) -> None:
        nonlocal numbers
        while running:
            await allocate(key)
            numbers += 1

    callers = asyncio.gather(*(caller(f"{q['prefix']}{i}") for i in range(q["callers"])))
    await asyncio.sleep(q["warmup_ms"] / 1000)
    numbers, start, cpu = 0, time.monotonic(), time.process_time()
    await asyncio.sleep(q["duration_ms"] / 1000)
    result = {"numbers": numbers, "seconds": time.monotonic() - start, "cpu_seconds": time.process_time() - cpu}
    running = False
    await callers
    return result


async def bench_redis(q: Json) -> Json:
    from redis.asyncio import Redis

    host, port = q["addr"].rsplit(":", 1)
    redis = Redis(host=host, port=int(port), ssl="ca" in q, ssl_ca_certs=q.get("ca"), max_connections=q["callers"])

    async def increment(key: str) -> None:
        pipeline: Any = redis.pipeline(transaction=False)
        _, replicas = await pipeline.incr(key).wait(1, 1000).execute()
        if replicas < 1:
            raise TimeoutError("no replica acknowledged the write")

    async with redis:
        return await bench(q, increment)


async def answer(q: Json) -> None:
    call = asyncio.create_task(serve(q))
    if "cancel_after_ms" in q:
        asyncio.get_running_loop().call_later(q["cancel_after_ms"] / 1000, call.cancel)
    try:
        emit({"id": q["id"], "ok": await call})
    except seqsvr.SeqsvrError as error:
        emit({"id": q["id"], "error": encode(error)})
    except asyncio.CancelledError:
        emit({"id": q["id"], "error": {"kind": "cancelled", "message": "cancelled", "may_have_allocated": True}})
    except Exception as error:
        emit({"id": q["id"], "error": {"kind": "exception", "message": repr(error), "may_have_allocated": False}})


async def main() -> None:
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(256))
    lines = asyncio.StreamReader(limit=1 << 24)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async for line in lines:
        spawn(answer(json.loads(line)))
    for client in clients.values():
        await invoke(client.close)


asyncio.run(main())
