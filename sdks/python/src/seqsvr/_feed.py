"""Divides the keys of a watch among event streams."""

import asyncio
import json

from ._backend import Sink
from ._stream import EventStream
from ._transport import Transport
from ._turns import Turns

CHANGE_DELAY = 0.02  # seconds for which changes of the keys are collected
FEW_KEYS = 128  # the stream that takes the joins is established once it has this many keys
BYTES_MAX = 200_000  # nodes accept 256 KiB


class StreamFeed:
    """A stream's keys are fixed, so new keys get a small stream, and the established ones stay open.

    Streams of similar size are merged, which keeps their number logarithmic and resends each key only a few times.
    """

    def __init__(self, transport: Transport, space: str, sink: Sink) -> None:
        self._transport = transport
        self._space = space
        self._sink = sink
        self._streams: list[EventStream] = []
        self._stream_of: dict[str, EventStream] = {}
        self._turns = Turns()
        self._joins: EventStream | None = None
        """The small stream that is reopened with each join."""
        self._waiting: dict[str, None] = {}
        """The keys that have no stream yet, in order."""
        self._timer: asyncio.TimerHandle | None = None

    def add(self, key: str) -> None:
        self._waiting[key] = None
        self._changed()

    def remove(self, key: str) -> None:
        self._waiting.pop(key, None)
        if stream := self._stream_of.pop(key, None):
            del stream.keys[key]
        self._changed()

    def close(self) -> None:
        if self._timer:
            self._timer.cancel()
        for stream in self._streams:
            stream.stop()
        self._streams = []
        self._stream_of.clear()

    def _changed(self) -> None:
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(CHANGE_DELAY if self._streams else 0, self._rearrange)

    def _rearrange(self) -> None:
        self._timer = None
        replaced = self._to_replace()
        # A stream gets time to deliver its first values, or steady changes of the keys would starve it.
        if not all(stream.settled for stream in replaced):
            self._changed()
            return
        is_first, keys = not self._streams, list(self._waiting)
        self._waiting.clear()
        for stream in replaced:
            stream.stop()
            self._streams.remove(stream)
            keys += stream.keys
        for part, size in _partition(keys):
            stream = EventStream(self._transport, self._space, self._sink, self._turns, part, size)
            self._stream_of.update(dict.fromkeys(part, stream))
            self._streams.append(stream)
            self._joins = stream if not is_first and len(keys) < FEW_KEYS else None

    def _to_replace(self) -> list[EventStream]:
        """Returns the streams whose keys move to a new stream, together with the waiting ones."""
        replaced = [stream for stream in self._streams if stream.sparse]
        size = len(self._waiting) + sum(len(stream.keys) for stream in replaced)
        if size == 0:
            return replaced
        others = [stream for stream in self._streams if not stream.sparse]
        for stream in sorted(others, key=lambda other: 0 if other is self._joins else len(other.keys)):
            similar = size >= FEW_KEYS and len(stream.keys) < 2 * size and stream.bytes < BYTES_MAX / 2
            if stream is self._joins or similar:
                replaced.append(stream)
                size += len(stream.keys)
        return replaced


def _partition(keys: list[str]) -> list[tuple[list[str], int]]:
    """Divides keys into lists that fit a request body, and gives the size of each."""
    parts: list[list[str]] = []
    sizes: list[int] = []
    for key in keys:
        if not sizes or sizes[-1] >= BYTES_MAX:
            parts.append([])
            sizes.append(0)
        parts[-1].append(key)
        sizes[-1] += len(json.dumps(key, ensure_ascii=False).encode()) + 1
    return list(zip(parts, sizes, strict=True))
