"""The blocking client."""

import asyncio
import math
import os
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import Self, Unpack

from . import _background as background
from . import _calls as calls
from ._arguments import Key, Number, RequestId, key_list
from ._async import AsyncClient, AsyncSpace
from ._calls import Call, only
from ._clock import monotonic
from ._config import Options, positive
from ._errors import SeqsvrError, UnavailableError
from ._results import Advanced, Allocation, Difference, Gap, ParsedId, Update
from ._threads import new_signal
from ._watch import AsyncWatch

PATIENCE = 10.0  # seconds for a step of the background thread that involves no node


def _apply[T](function: Callable[[], T]) -> T:
    async def work() -> T:
        return function()

    return background.run(work(), PATIENCE)


class Client:
    """A blocking client. Create one for the process, and share it between threads.

    It connects on first use, and again in a forked child. See `Options` for the arguments.
    """

    def __init__(self, **options: Unpack[Options]) -> None:
        self._client = AsyncClient(**options)

    def space(self, name: str) -> Space:
        """Returns the calls on the keys of one space."""
        return Space(self, self._client.space(name))

    def new_ids(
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
        return only(self._run(calls.new_ids(kind, count, name, space, time, conversation, above), timeout))

    def parse_id(self, kind: str, value: Key, *, timeout: float | None = None) -> ParsedId:
        """Validates a generated ID and decodes its fields."""
        return only(self._run(calls.parse_id(kind, value), timeout))

    def close(self) -> None:
        """Fails pending calls, ends watches and closes the connections."""
        background.run(self._client.close(), PATIENCE)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _run[T](self, call: Call[T], timeout: float | None) -> list[T | SeqsvrError]:
        """The caller keeps the deadline itself, so the call ends in time whatever becomes of the background thread."""
        client, loop, finished = self._client, background.loop(), new_signal()
        call.begin(positive("timeout", timeout, client._timeout), finished.set)
        interrupted = True
        try:
            loop.call_soon_threadsafe(client._submit, call, loop)
            finished.wait(max(0, call.deadline - monotonic()))
            interrupted = False
        finally:
            results = call.conclude(client._on_call, interrupted)
            if not call.finished and not loop.is_closed():
                loop.call_soon_threadsafe(call.leave)
        return results


class Space:
    """The calls on one space. Those that end in `_many` return a result or an error for each key."""

    def __init__(self, client: Client, space: AsyncSpace) -> None:
        self._client = client
        self._space = space
        self.name = space.name

    def alloc(self, key: Key, count: int = 1, *, request_id: RequestId | None = None, timeout: float | None = None) -> Allocation:
        """Allocates `count` consecutive numbers.

        Pass the message's ID as `request_id`, so that a retry after a crash gets the same numbers.
        Without one, the client makes its own for its retries.
        """
        return only(self._client._run(calls.alloc(self.name, (key,), count, request_id), timeout))

    def alloc_many(
        self, keys: Iterable[Key], count: int = 1, *, request_id: RequestId | None = None, timeout: float | None = None
    ) -> list[Allocation | SeqsvrError]:
        """Allocates for each key. The request ID applies to all of them, and then no key may appear twice."""
        return self._client._run(calls.alloc(self.name, keys, count, request_id), timeout)

    def current(self, key: Key, *, timeout: float | None = None) -> int:
        """Returns the last number issued, or 0."""
        return only(self._client._run(calls.current(self.name, (key,)), timeout))

    def current_many(self, keys: Iterable[Key], *, timeout: float | None = None) -> list[int | SeqsvrError]:
        """Returns the last number of each key."""
        return self._client._run(calls.current(self.name, keys), timeout)

    def diff(self, key: Key, last: Number, *, timeout: float | None = None) -> Difference:
        """Counts the numbers issued after `last`, the highest number that a reader has."""
        return only(self._client._run(calls.diff(self.name, [(key, last)]), timeout))

    def diff_many[K: Key](self, last: Mapping[K, Number], *, timeout: float | None = None) -> list[Difference | SeqsvrError]:
        """Like `diff`, for a mapping from keys to last numbers. The results are in its order."""
        return self._client._run(calls.diff(self.name, last.items()), timeout)

    def gaps(self, key: Key, *, timeout: float | None = None) -> list[Gap]:
        """Returns the key's declared gaps, ascending."""
        return only(self._client._run(calls.gaps(self.name, key), timeout))

    def advance(self, key: Key, to: Number, *, if_none: bool = False, timeout: float | None = None) -> Advanced:
        """Raises the counter to at least `to`, and declares the skipped numbers a gap.

        With `if_none`, it changes only a key without numbers, and declares no gap.
        """
        return only(self._client._run(calls.advance(self.name, key, to, if_none), timeout))

    def watch(self, keys: Iterable[Key] = ()) -> Watch:
        """Starts a watch."""
        listed = key_list(keys)  # a lazy iterable may block, or belong to this thread
        return Watch(_apply(lambda: self._space.watch(listed)))


class Watch:
    """Yields each key's current number, and then higher ones.

    A slow reader gets only the latest number of each key. The watch reconnects until it is closed,
    and raises RefusedError if the cluster refuses it as a whole. Any thread can change or close it.
    """

    def __init__(self, watch: AsyncWatch) -> None:
        self._watch = watch
        self._pid = os.getpid()

    def add(self, keys: Iterable[Key]) -> None:
        """Starts to watch more keys. An invalid key yields an update with an error."""
        watch, listed = self._own(), key_list(keys)
        _apply(lambda: watch.add(listed))

    def remove(self, keys: Iterable[Key]) -> None:
        """Stops watching keys, and discards their unread updates."""
        watch, listed = self._own(), key_list(keys)
        _apply(lambda: watch.remove(listed))

    def poll(self, timeout: float) -> Update | None:
        """Returns the next update, or None if the watch is closed or has none within the timeout."""
        return background.run(_next_within(self._own(), timeout), max(0, timeout) + PATIENCE)

    def close(self) -> None:
        """Ends the iteration."""
        if self._pid == os.getpid():
            _apply(self._watch.close)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Update:
        update = background.run(_next(self._own()), math.inf)
        if update is None:
            raise StopIteration
        return update

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _own(self) -> AsyncWatch:
        if self._pid != os.getpid():
            raise UnavailableError("closed", "this watch belongs to the parent process: start another after a fork")
        return self._watch


async def _next(watch: AsyncWatch) -> Update | None:
    return await anext(watch, None)


async def _next_within(watch: AsyncWatch, timeout: float) -> Update | None:
    try:
        async with asyncio.timeout(timeout):
            return await _next(watch)
    except TimeoutError:
        return None
