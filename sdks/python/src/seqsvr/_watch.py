"""A watch whose keys can change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from ._arguments import Key, key_list, key_text
from ._backend import Backend
from ._errors import RefusedError
from ._results import Update
from ._transport import Json, refusal

REOPEN_PAUSE = 0.02  # seconds for which changes of the keys are collected


class AsyncWatch:
    """Yields each key's current number, and then higher ones, over one stream.

    A slow reader gets only the latest number of each key. The watch reconnects until it is closed,
    and raises RefusedError if the cluster refuses it as a whole. Use it on one event loop.
    """

    def __init__(self, backend: Backend, space: str, on_close: Callable[[AsyncWatch], None]) -> None:
        self._backend = backend
        self._space = space
        self._on_close = on_close
        self._latest: dict[str, int] = {}
        self._unread: dict[str, Update] = {}
        self._readable = asyncio.Event()
        self._stream: asyncio.Task[None] | None = None
        self._reopen: asyncio.TimerHandle | None = None
        self._delivered = False
        self._closed = False
        self._error: BaseException | None = None

    def add(self, keys: Iterable[Key]) -> None:
        """Starts to watch more keys. An invalid key yields an update with an error."""
        for key in key_list(keys):
            try:
                name = key_text(key)
            except RefusedError as error:
                self._post(Update(str(key), 0, error))
                continue
            if name not in self._latest:
                self._latest[name] = -1
                self._keys_changed()

    def remove(self, keys: Iterable[Key]) -> None:
        """Stops watching keys, and discards their unread updates."""
        for name in map(str, key_list(keys)):
            self._unread.pop(name, None)
            if self._latest.pop(name, None) is not None:
                self._keys_changed()

    def close(self) -> None:
        """Ends the iteration."""
        self._closed = True
        self._readable.set()
        self._on_close(self)
        for pending in (self._stream, self._reopen):
            if pending:
                pending.cancel()

    def __aiter__(self) -> AsyncWatch:
        return self

    async def __anext__(self) -> Update:
        while not self._closed:
            if self._unread:
                return self._unread.pop(next(iter(self._unread)))
            self._readable.clear()
            await self._readable.wait()
        raise self._error or StopAsyncIteration

    async def __aenter__(self) -> AsyncWatch:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        self.close()

    def _keys_changed(self) -> None:
        if self._reopen is None and not self._closed:
            self._reopen = asyncio.get_running_loop().call_later(REOPEN_PAUSE, self._open)

    def _open(self) -> None:
        self._reopen = None
        if self._stream and not self._stream.done():
            if self._latest and not self._delivered:
                # Constant changes must not keep every stream from delivering or from timing out.
                self._keys_changed()
                return
            self._stream.cancel()
        self._delivered = False
        self._stream = asyncio.create_task(self._backend.follow(self._space, self._latest.keys(), self._receive))
        self._stream.add_done_callback(self._ended)

    def _ended(self, stream: asyncio.Task[None]) -> None:
        if not stream.cancelled() and stream.exception():
            self._error = stream.exception()
            self.close()

    def _receive(self, event: Json) -> None:
        self._delivered = True
        key = event["key"]
        if "error" in event:
            key = self._full_key(key)
        if key not in self._latest:
            return
        if "error" in event:
            del self._latest[key]
            self._post(Update(key, 0, refusal(event["error"])))
        elif event["current"] > self._latest[key]:
            self._latest[key] = event["current"]
            self._post(Update(key, event["current"]))

    def _full_key(self, echoed: str) -> str:
        """Finds the key that an error names. Nodes replace the middle of a long key with an ellipsis."""
        if echoed in self._latest:
            return echoed
        start, end = echoed.partition("…")[0], echoed.rpartition("…")[2]
        long_keys = (key for key in self._latest if len(key.encode()) > 256)
        return next((key for key in long_keys if key.startswith(start) and key.endswith(end)), echoed)

    def _post(self, update: Update) -> None:
        self._unread[update.key] = update
        self._readable.set()
