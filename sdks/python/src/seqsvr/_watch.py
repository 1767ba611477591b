"""A watch whose keys can change."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import Self

from ._arguments import Key, key_list, key_text
from ._backend import Backend, Sink
from ._errors import RefusedError
from ._request import refusal
from ._results import Update
from ._wire import ECHOED_KEY_BYTES_MAX, Json


class AsyncWatch:
    """Yields each key's current number, and then higher ones. After a restore, it starts again with the current numbers.

    A slow reader gets only the latest number of each key. The watch reconnects until it is closed,
    and raises RefusedError if the cluster refuses it as a whole. Use it on one event loop.
    """

    def __init__(self, backend: Backend, space: str, on_close: Callable[[AsyncWatch], None]) -> None:
        self._on_close = on_close
        self._latest: dict[str, int] = {}
        self._unread: OrderedDict[str, Update] = OrderedDict()
        self._readable = asyncio.Event()
        self._restored = 0
        self._closed = False
        self._error: BaseException | None = None
        self._feed = backend.feed(space, Sink(self._receive, self._note_restore, self._fail))

    def add(self, keys: Iterable[Key]) -> None:
        """Starts to watch more keys. An invalid key yields an update with an error."""
        for key in key_list(keys):
            try:
                name = key_text(key)
            except RefusedError as error:
                self._post(Update(str(key), 0, error))
                continue
            if name not in self._latest and not self._closed:
                self._latest[name] = -1
                self._feed.add(name)

    def remove(self, keys: Iterable[Key]) -> None:
        """Stops watching keys, and discards their unread updates."""
        for name in map(str, key_list(keys)):
            self._unread.pop(name, None)
            if self._latest.pop(name, None) is not None:
                self._feed.remove(name)

    def close(self) -> None:
        """Ends the iteration."""
        self._closed = True
        self._latest.clear()
        self._readable.set()
        self._on_close(self)
        self._feed.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Update:
        while not self._closed:
            if self._unread:
                return self._unread.popitem(last=False)[1]
            self._readable.clear()
            await self._readable.wait()
        raise self._error or StopAsyncIteration

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        self.close()

    def _note_restore(self, restored: int) -> None:
        """A restore can lower counters, so the next values count even if they are lower."""
        if restored > self._restored:
            self._restored = restored
            self._latest = dict.fromkeys(self._latest, -1)

    def _fail(self, error: BaseException) -> None:
        self._error = error
        self.close()

    def _receive(self, event: Json) -> None:
        key = event["key"]
        if "error" in event:
            key = self._full_key(key)
        if key not in self._latest:
            return
        if "error" in event:
            self.remove([key])
            self._post(Update(key, 0, refusal(event["error"])))
        elif event["current"] > self._latest[key]:
            self._latest[key] = event["current"]
            self._post(Update(key, event["current"]))

    def _full_key(self, echoed: str) -> str:
        """Finds the key that an error names. Nodes replace the middle of a long key with an ellipsis."""
        if echoed in self._latest:
            return echoed
        start, end = echoed.partition("…")[0], echoed.rpartition("…")[2]
        long_keys = (key for key in self._latest if len(key.encode()) > ECHOED_KEY_BYTES_MAX)
        return next((key for key in long_keys if key.startswith(start) and key.endswith(end)), echoed)

    def _post(self, update: Update) -> None:
        self._unread[update.key] = update
        self._readable.set()
