"""The blocking client."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, TypeVar

from ._arguments import Key, key_list
from ._async import AsyncClient, AsyncSpace
from ._background import run
from ._config import Options
from ._errors import SeqsvrError, UnavailableError
from ._results import Advanced, Allocation, Difference, Gap, ParsedId, Update
from ._watch import AsyncWatch

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")


async def _apply(function: Callable[[], T]) -> T:
    return function()


class Client:
    """A blocking client. Create one for the process, and share it between threads.

    It connects on first use, and again in a forked child. See `Options` for the arguments.
    """

    def __init__(self, **options: Unpack[Options]) -> None:
        self._client = AsyncClient(**options)

    def space(self, name: str) -> Space:
        """Returns the calls on the keys of one space."""
        return Space(self._client.space(name))

    def new_ids(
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
        return run(
            self._client.new_ids(kind, count, name=name, space=space, time=time, conversation=conversation, above=above, timeout=timeout)
        )

    def parse_id(self, kind: str, value: str, *, timeout: float | None = None) -> ParsedId:
        """Validates a generated ID and decodes its fields."""
        return run(self._client.parse_id(kind, value, timeout=timeout))

    def close(self) -> None:
        """Fails pending calls, ends watches and closes the connections."""
        run(self._client.close())

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()


class Space:
    """The calls on one space. Those that end in `_many` return a result or an error for each key."""

    def __init__(self, space: AsyncSpace) -> None:
        self._space = space
        self.name = space.name

    def alloc(self, key: Key, count: int = 1, *, request_id: str | None = None, timeout: float | None = None) -> Allocation:
        """Allocates `count` consecutive numbers.

        Pass the message's ID as `request_id`, so that a retry after a crash gets the same numbers.
        Without one, the client makes its own for its retries.
        """
        return run(self._space.alloc(key, count, request_id=request_id, timeout=timeout))

    def alloc_many(
        self, keys: Iterable[Key], count: int = 1, *, request_id: str | None = None, timeout: float | None = None
    ) -> list[Allocation | SeqsvrError]:
        """Allocates for each key. The request ID applies to all of them."""
        # A lazy iterable is consumed here, because it may block or belong to this thread.
        return run(self._space.alloc_many(key_list(keys), count, request_id=request_id, timeout=timeout))

    def current(self, key: Key, *, timeout: float | None = None) -> int:
        """Returns the last number issued, or 0."""
        return run(self._space.current(key, timeout=timeout))

    def current_many(self, keys: Iterable[Key], *, timeout: float | None = None) -> list[int | SeqsvrError]:
        """Returns the last number of each key."""
        return run(self._space.current_many(key_list(keys), timeout=timeout))

    def diff(self, key: Key, last: int, *, timeout: float | None = None) -> Difference:
        """Counts the numbers issued after `last`, the highest number that a reader has."""
        return run(self._space.diff(key, last, timeout=timeout))

    def diff_many(self, last: Mapping[str, int] | Mapping[int, int], *, timeout: float | None = None) -> list[Difference | SeqsvrError]:
        """Like `diff`, for a mapping from keys to last numbers. The results are in its order."""
        return run(self._space.diff_many(last, timeout=timeout))

    def gaps(self, key: Key, *, timeout: float | None = None) -> list[Gap]:
        """Returns the key's declared gaps, ascending."""
        return run(self._space.gaps(key, timeout=timeout))

    def advance(self, key: Key, to: int, *, if_none: bool = False, timeout: float | None = None) -> Advanced:
        """Raises the counter to at least `to`, and declares the skipped numbers a gap.

        With `if_none`, it changes only a key without numbers, and declares no gap.
        """
        return run(self._space.advance(key, to, if_none=if_none, timeout=timeout))

    def watch(self, keys: Iterable[Key] = ()) -> Watch:
        """Starts a watch."""
        listed = key_list(keys)
        return Watch(run(_apply(lambda: self._space.watch(listed))))


class Watch:
    """Yields each key's current number, and then higher ones, over one stream.

    A slow reader gets only the latest number of each key. The watch reconnects until it is closed,
    and raises RefusedError if the cluster refuses it as a whole. Any thread can change or close it.
    """

    def __init__(self, watch: AsyncWatch) -> None:
        self._watch = watch
        self._pid = os.getpid()

    def add(self, keys: Iterable[Key]) -> None:
        """Starts to watch more keys. An invalid key yields an update with an error."""
        watch, listed = self._own(), key_list(keys)
        run(_apply(lambda: watch.add(listed)))

    def remove(self, keys: Iterable[Key]) -> None:
        """Stops watching keys, and discards their unread updates."""
        watch, listed = self._own(), key_list(keys)
        run(_apply(lambda: watch.remove(listed)))

    def poll(self, timeout: float) -> Update | None:
        """Returns the next update, or None if the watch is closed or has none within the timeout."""
        return run(_next_within(self._own(), timeout))

    def close(self) -> None:
        """Ends the iteration."""
        if self._pid == os.getpid():
            run(_apply(self._watch.close))

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> Update:
        update = run(_next(self._own()))
        if update is None:
            raise StopIteration
        return update

    def __enter__(self) -> Watch:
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
    reader = asyncio.create_task(_next(watch))
    try:
        await asyncio.wait([reader], timeout=timeout)
        return reader.result() if reader.done() else None
    finally:
        reader.cancel()
