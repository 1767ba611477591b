"""The asyncio client, which the blocking client also uses."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields
from datetime import datetime
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import quote

from ._arguments import COUNT_MAX, KEY_BYTES_MAX, NUMBER_MAX, REQUEST_ID_BYTES_MAX, Key, integer, key_list, key_text, new_request_id, text
from ._backend import Backend, Entry, Lane
from ._config import Credentials, Options, log, positive
from ._errors import SeqsvrError, closed
from ._nodes import Nodes
from ._remote import Remote
from ._results import Advanced, Allocation, CallEvent, Difference, Gap, ParsedId
from ._transport import Json
from ._watch import AsyncWatch

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")


class _LoopState:
    """A client's state on one event loop. A forked child has new loops, and so new connections."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        self.pid = os.getpid()
        self.watches: set[AsyncWatch] = set()

    def close(self) -> None:
        for watch in list(self.watches):
            watch.close()
        self.backend.close()


class AsyncClient:
    """A client for asyncio. Create one for the process; it connects on first use.

    It can be created before a fork or outside an event loop. See `Options` for the arguments.
    """

    def __init__(self, **options: Unpack[Options]) -> None:
        unknown = options.keys() - Options.__annotations__.keys()
        if unknown:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        self._timeout = positive("timeout", options.get("timeout", 10.0))
        self._on_call = options.get("on_call")
        self._new_backend = self._backend_factory(options)
        self._states: dict[asyncio.AbstractEventLoop, _LoopState] = {}
        self._closed = False

    def _backend_factory(self, options: Options) -> Callable[[], Backend]:
        nodes, credentials = Nodes(options), Credentials(options)
        return lambda: Remote(nodes, credentials)

    def space(self, name: str) -> AsyncSpace:
        """Returns the calls on the keys of one space."""
        return AsyncSpace(self, text("the space", name, KEY_BYTES_MAX))

    async def new_ids(
        self,
        kind: str,
        count: int = 1,
        *,
        name: str | None = None,
        space: str | None = None,
        time: datetime | None = None,
        conversation: str | None = None,
        above: int | None = None,
        timeout: float | None = None,
    ) -> list[str]:
        """Generates IDs of a kind: snowflake, segment, timeslot, session, uuid4 or uuid7."""
        body: Json = {"count": integer("count", count, 1, COUNT_MAX)}
        for field, value in (("name", name), ("space", space), ("conversation", conversation)):
            if value is not None:
                body[field] = text(field, value, KEY_BYTES_MAX)
        if time is not None:
            body["time"] = time.astimezone().isoformat()
        if above is not None:
            body["above"] = integer("above", above, 0, NUMBER_MAX)
        lane = Lane("new_ids", space or "", tuple(body.items()), "/v1/ids/" + _segment("the kind", kind))
        return [item["id"] for item in (await self._one(lane, "", 0, None, timeout))["ids"]]

    async def parse_id(self, kind: str, value: str, *, timeout: float | None = None) -> ParsedId:
        """Validates a generated ID and decodes its fields."""
        lane = Lane("parse_id", "", (), f"/v1/ids/{_segment('the kind', kind)}/{_segment('the ID', value)}")
        result = await self._one(lane, "", 0, None, timeout)
        values: list[Any] = [result.get(field.name) for field in fields(ParsedId)]
        return ParsedId(*values)

    async def close(self) -> None:
        """Fails pending calls, ends watches and closes the connections."""
        self._closed = True
        running = asyncio.get_running_loop()
        for loop, state in list(self._states.items()):
            if loop is running:
                state.close()
            elif state.pid == os.getpid() and not loop.is_closed():
                loop.call_soon_threadsafe(state.close)
        for _ in range(2):  # cancelled tasks abort their connections, and the loop then closes the sockets
            await asyncio.sleep(0)

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()

    def _state(self, loop: asyncio.AbstractEventLoop) -> _LoopState:
        if self._closed:
            raise closed()
        state = self._states.get(loop)
        if state is None:
            for other in list(self._states):
                if other.is_closed():
                    self._states.pop(other, None)
            state = self._states[loop] = _LoopState(self._new_backend())
        return state

    def _submit(self, lane: Lane, key: Key, number: int, request_id: str | None, deadline: float) -> Entry:
        loop = asyncio.get_running_loop()
        entry = Entry(loop.create_future(), deadline)
        try:
            if lane.path:
                entry.alone = True
            else:
                entry.key = key_text(key)
            if lane.operation == "alloc":
                entry.number = integer("count", number, 1, COUNT_MAX)
                entry.request_id = new_request_id() if request_id is None else text("request_id", request_id, REQUEST_ID_BYTES_MAX)
            elif lane.operation == "diff":
                entry.number = integer("last", number, 0, NUMBER_MAX)
            self._state(loop).backend.submit(lane, entry)
        except SeqsvrError as error:
            entry.fail(error)
        return entry

    async def _one(self, lane: Lane, key: Key, number: int, request_id: str | None, timeout: float | None) -> Json:
        start = time.monotonic()
        deadline = start + (self._timeout if timeout is None else positive("timeout", timeout))
        entry = self._submit(lane, key, number, request_id, deadline)
        try:
            result = await entry.future
        finally:
            if self._on_call:
                _report(self._on_call, lane, [entry], start)
        if isinstance(result, SeqsvrError):
            raise result
        return result

    async def _many(
        self, lane: Lane, keys: list[tuple[Key, int]], request_id: str | None, timeout: float | None, convert: Callable[[Json], T]
    ) -> list[T | SeqsvrError]:
        start = time.monotonic()
        deadline = start + (self._timeout if timeout is None else positive("timeout", timeout))
        entries = [self._submit(lane, key, number, request_id, deadline) for key, number in keys]
        try:
            results = [await entry.future for entry in entries]
        finally:
            for entry in entries:
                entry.future.cancel()  # has an effect only if the caller was cancelled
            if self._on_call:
                _report(self._on_call, lane, entries, start)
        return [result if isinstance(result, SeqsvrError) else convert(result) for result in results]


class AsyncSpace:
    """The calls on one space. Those that end in `_many` return a result or an error for each key."""

    def __init__(self, client: AsyncClient, name: str) -> None:
        self._client = client
        self._alloc = Lane("alloc", name)
        self.name = name

    async def alloc(self, key: Key, count: int = 1, *, request_id: str | None = None, timeout: float | None = None) -> Allocation:
        """Allocates `count` consecutive numbers.

        Pass the message's ID as `request_id`, so that a retry after a crash or a cancellation gets the
        same numbers. Without one, the client makes its own for its retries.
        """
        return _allocation(await self._client._one(self._alloc, key, count, request_id, timeout))

    async def alloc_many(
        self, keys: Iterable[Key], count: int = 1, *, request_id: str | None = None, timeout: float | None = None
    ) -> list[Allocation | SeqsvrError]:
        """Allocates for each key. The request ID applies to all of them."""
        return await self._client._many(self._alloc, [(key, count) for key in key_list(keys)], request_id, timeout, _allocation)

    async def current(self, key: Key, *, timeout: float | None = None) -> int:
        """Returns the last number issued, or 0."""
        return _current(await self._client._one(Lane("current", self.name), key, 0, None, timeout))

    async def current_many(self, keys: Iterable[Key], *, timeout: float | None = None) -> list[int | SeqsvrError]:
        """Returns the last number of each key."""
        return await self._client._many(Lane("current", self.name), [(key, 0) for key in key_list(keys)], None, timeout, _current)

    async def diff(self, key: Key, last: int, *, timeout: float | None = None) -> Difference:
        """Counts the numbers issued after `last`, the highest number that a reader has."""
        return _difference(await self._client._one(Lane("diff", self.name), key, last, None, timeout))

    async def diff_many(
        self, last: Mapping[str, int] | Mapping[int, int], *, timeout: float | None = None
    ) -> list[Difference | SeqsvrError]:
        """Like `diff`, for a mapping from keys to last numbers. The results are in its order."""
        return await self._client._many(Lane("diff", self.name), list(last.items()), None, timeout, _difference)

    async def gaps(self, key: Key, *, timeout: float | None = None) -> list[Gap]:
        """Returns the key's declared gaps, ascending."""
        result = await self._client._one(Lane("gaps", self.name), key, 0, None, timeout)
        return [_gap(gap) for gap in result["gaps"]]

    async def advance(self, key: Key, to: int, *, if_none: bool = False, timeout: float | None = None) -> Advanced:
        """Raises the counter to at least `to`, and declares the skipped numbers a gap.

        With `if_none`, it changes only a key without numbers, and declares no gap.
        """
        lane = Lane("advance", self.name, (("to", integer("to", to, 0, NUMBER_MAX)), ("if_none", bool(if_none))))
        result = await self._client._one(lane, key, 0, None, timeout)
        return Advanced(result["key"], result["before"], result["current"], result["raised"])

    def watch(self, keys: Iterable[Key] = ()) -> AsyncWatch:
        """Starts a watch on the running event loop."""
        state = self._client._state(asyncio.get_running_loop())
        watch = AsyncWatch(state.backend, self.name, state.watches.discard)
        watch.add(keys)
        state.watches.add(watch)
        return watch


def _report(hook: Callable[[CallEvent], None], lane: Lane, entries: list[Entry], start: float) -> None:
    cancelled = SeqsvrError("cancelled", "the caller was cancelled")
    results = (cancelled if entry.future.cancelled() else entry.future.result() for entry in entries)
    error = next((result for result in results if isinstance(result, SeqsvrError)), None)
    attempts = max((entry.attempts for entry in entries), default=0)
    try:
        hook(CallEvent(lane.operation, lane.space, 0 if lane.path else len(entries), time.monotonic() - start, attempts, error))
    except Exception:
        log.exception("the on_call hook failed")


def _segment(name: str, value: str) -> str:
    return quote(text(name, value, KEY_BYTES_MAX), safe="").replace(".", "%2E")


def _gap(gap: Json) -> Gap:
    return Gap(gap["from"], gap["to"], gap.get("cause", ""))


def _allocation(result: Json) -> Allocation:
    gap = _gap(result["hole"]) if "hole" in result else None
    return Allocation(result["key"], result["first"], result["count"], result["prev"], gap, result["replayed"])


def _current(result: Json) -> int:
    return int(result["current"])


def _difference(result: Json) -> Difference:
    in_gaps = result["in_holes"] if result["in_holes"] >= 0 else None
    return Difference(
        result["key"], result["last"], result["current"], result["missing"], in_gaps, result.get("ahead", 0), result.get("unused", False)
    )
