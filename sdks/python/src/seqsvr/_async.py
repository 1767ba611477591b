"""The asyncio client, which the blocking client also uses."""

import asyncio
import os
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from functools import partial
from typing import Any, Self, Unpack

from . import _calls as calls
from ._arguments import KEY_BYTES_MAX, Key, Number, RequestId, text
from ._backend import Backend
from ._calls import Call, only
from ._config import Credentials, Options, positive
from ._errors import SeqsvrError, closed
from ._nodes import Nodes
from ._permit import DEFAULT_TIMEOUT
from ._remote import Remote
from ._results import Advanced, Allocation, Difference, Gap, ParsedId
from ._router import Router
from ._watch import AsyncWatch


def _wake(finished: asyncio.Future[None]) -> None:
    if not finished.done():
        finished.set_result(None)


class _LoopState:
    """A client's state on one event loop. A forked child has new loops, and so new connections."""

    def __init__(self, new_backend: Callable[[Router], Backend], loop: asyncio.AbstractEventLoop) -> None:
        self.router = Router(loop)
        self.backend = new_backend(self.router)
        self.pid = os.getpid()
        self.watches: set[AsyncWatch] = set()

    def close(self) -> None:
        for watch in list(self.watches):
            watch.close()
        self.router.close()
        self.backend.close()


class AsyncClient:
    """A client for asyncio. Create one for the process; it connects on first use.

    It can be created before a fork or outside an event loop. See `Options` for the arguments.
    """

    def __init__(self, **options: Unpack[Options]) -> None:
        unknown = options.keys() - Options.__annotations__.keys()
        if unknown:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        self._timeout = positive("timeout", options.get("timeout"), DEFAULT_TIMEOUT)
        self._on_call = options.get("on_call")
        self._new_backend = self._backend_factory(options)
        self._states: dict[asyncio.AbstractEventLoop, _LoopState] = {}
        self._closed = False

    def _backend_factory(self, options: Options) -> Callable[[Router], Backend]:
        credentials = Credentials(options)
        nodes = Nodes(options, credentials.has_tls)
        return lambda router: Remote(nodes, credentials, router)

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
        conversation: Key | None = None,
        above: Number | None = None,
        timeout: float | None = None,
    ) -> list[str]:
        """Generates IDs of a kind: snowflake, segment, timeslot, session, uuid4 or uuid7."""
        return only(await self._run(calls.new_ids(kind, count, name, space, time, conversation, above), timeout))

    async def parse_id(self, kind: str, value: Key, *, timeout: float | None = None) -> ParsedId:
        """Validates a generated ID and decodes its fields."""
        return only(await self._run(calls.parse_id(kind, value), timeout))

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

    async def __aenter__(self) -> Self:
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
            state = self._states[loop] = _LoopState(self._new_backend, loop)
        return state

    def _submit(self, call: Call[Any], loop: asyncio.AbstractEventLoop) -> None:
        try:
            state = self._state(loop)
        except SeqsvrError as error:
            call.refuse(error)
        else:
            call.start(state.router, state.backend)

    async def _run[T](self, call: Call[T], timeout: float | None) -> list[T | SeqsvrError]:
        loop = asyncio.get_running_loop()
        finished: asyncio.Future[None] = loop.create_future()
        call.begin(positive("timeout", timeout, self._timeout), partial(_wake, finished))
        self._submit(call, loop)
        try:
            await finished
        finally:
            results = call.conclude(self._on_call, finished.cancelled())
            if not call.finished:
                call.leave()
        return results


class AsyncSpace:
    """The calls on one space. Those that end in `_many` return a result or an error for each key."""

    def __init__(self, client: AsyncClient, name: str) -> None:
        self._client = client
        self.name = name

    async def alloc(self, key: Key, count: int = 1, *, request_id: RequestId | None = None, timeout: float | None = None) -> Allocation:
        """Allocates `count` consecutive numbers.

        Pass the message's ID as `request_id`, so that a retry after a crash or a cancellation gets the
        same numbers. Without one, the client makes its own for its retries.
        """
        return only(await self._client._run(calls.alloc(self.name, (key,), count, request_id), timeout))

    async def alloc_many(
        self, keys: Iterable[Key], count: int = 1, *, request_id: RequestId | None = None, timeout: float | None = None
    ) -> list[Allocation | SeqsvrError]:
        """Allocates for each key. The request ID applies to all of them, and then no key may appear twice."""
        return await self._client._run(calls.alloc(self.name, keys, count, request_id), timeout)

    async def current(self, key: Key, *, timeout: float | None = None) -> int:
        """Returns the last number issued, or 0."""
        return only(await self._client._run(calls.current(self.name, (key,)), timeout))

    async def current_many(self, keys: Iterable[Key], *, timeout: float | None = None) -> list[int | SeqsvrError]:
        """Returns the last number of each key."""
        return await self._client._run(calls.current(self.name, keys), timeout)

    async def diff(self, key: Key, last: Number, *, timeout: float | None = None) -> Difference:
        """Counts the numbers issued after `last`, the highest number that a reader has."""
        return only(await self._client._run(calls.diff(self.name, [(key, last)]), timeout))

    async def diff_many[K: Key](self, last: Mapping[K, Number], *, timeout: float | None = None) -> list[Difference | SeqsvrError]:
        """Like `diff`, for a mapping from keys to last numbers. The results are in its order."""
        return await self._client._run(calls.diff(self.name, last.items()), timeout)

    async def gaps(self, key: Key, *, timeout: float | None = None) -> list[Gap]:
        """Returns the key's declared gaps, ascending."""
        return only(await self._client._run(calls.gaps(self.name, key), timeout))

    async def advance(self, key: Key, to: Number, *, if_none: bool = False, timeout: float | None = None) -> Advanced:
        """Raises the counter to at least `to`, and declares the skipped numbers a gap.

        With `if_none`, it changes only a key without numbers, and declares no gap.
        """
        return only(await self._client._run(calls.advance(self.name, key, to, if_none), timeout))

    def watch(self, keys: Iterable[Key] = ()) -> AsyncWatch:
        """Starts a watch on the running event loop."""
        state = self._client._state(asyncio.get_running_loop())
        watch = AsyncWatch(state.backend, self.name, state.watches.discard)
        watch.add(keys)
        state.watches.add(watch)
        return watch
