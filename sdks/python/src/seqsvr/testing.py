"""An in-memory cluster for the tests of an application."""

import asyncio
import contextlib
import re
import uuid
from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from urllib.parse import unquote

from ._arguments import NUMBER_MAX, Key
from ._async import AsyncClient
from ._backend import Backend, Entry, Feed, Sink
from ._blocking import Client
from ._config import Options
from ._errors import RefusedError, SeqsvrError, invalid
from ._fakeids import FakeIds, parse
from ._results import CallEvent
from ._tasks import is_current
from ._threads import unpatched
from ._wire import Json, Lane

__all__ = ["Fake"]

_NAME_BYTES_MAX = 128
_COUNT_MAX = 1_000_000  # this and the next are the defaults of a cluster
_UID_MAX = 2**32 - 1
_HYPHENATED = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_UUID = re.compile(rf"[0-9a-f]{{32}}|(?:urn:uuid:)?{_HYPHENATED}|\{{{_HYPHENATED}\}}", re.IGNORECASE)
_NAMESPACE = uuid.UUID("5e951d00-7a3c-4b6e-9f12-c84d0b7e2a65")


@dataclass
class _Counter:
    value: int = 0
    gaps: list[Json] = field(default_factory=list)
    allocations: dict[uuid.UUID, Json] = field(default_factory=dict)
    watchers: set[tuple[_FakeFeed, str]] = field(default_factory=set)
    """Each feed with its spelling of the key."""

    def raise_to(self, value: int) -> None:
        self.value = value
        for feed, key in self.watchers:
            feed.report(key)

    def skip_to(self, value: int, cause: str) -> None:
        if self.gaps and self.gaps[-1]["to"] == self.value:
            self.gaps[-1] = {**self.gaps[-1], "to": value}
        else:
            self.gaps.append({"from": self.value + 1, "to": value, "cause": cause})
        self.raise_to(value)

    def alloc(self, count: int, request_id: str) -> Json:
        if count > _COUNT_MAX:
            raise invalid(f"count is {count}: want 1 to {_COUNT_MAX}")
        identity = uuid.UUID(request_id.lower()) if _UUID.fullmatch(request_id) else uuid.uuid5(_NAMESPACE, request_id)
        if identity.int == 0:
            raise invalid("the request ID is the nil UUID")
        earlier = self.allocations.get(identity)
        if earlier and earlier["count"] != count:
            raise invalid("the request ID was used with another count")
        if earlier:
            return {**earlier, "replayed": True}
        if self.value + count > NUMBER_MAX:
            raise RefusedError("exhausted", "the counter would exceed 2^63-1")
        result: Json = {"first": self.value + 1, "count": count, "prev": self.value, "replayed": False}
        if self.gaps and self.gaps[-1]["to"] == self.value:
            result["hole"] = {"from": self.gaps[-1]["from"], "to": self.value}
        self.raise_to(self.value + count)
        self.allocations[identity] = result
        return result

    def diff(self, last: int) -> Json:
        in_gaps = sum(max(0, gap["to"] - max(gap["from"], last + 1) + 1) for gap in self.gaps)
        missing, ahead = max(0, self.value - last), max(0, last - self.value)
        return {"last": last, "current": self.value, "missing": missing, "in_holes": in_gaps, "ahead": ahead}

    def advance(self, to: int, if_none: bool) -> Json:
        before = self.value
        if if_none:
            self.raise_to(before or to)
        elif to > before:
            self.skip_to(to, "advance")
        return {"before": before, "current": self.value, "raised": self.value > before}


class Fake:
    """Counters in memory, shared by the clients that it makes. The space `uid` has uids; every other space exists, and has names."""

    def __init__(self) -> None:
        self._lock = unpatched("_thread", "allocate_lock")()
        self._counters: defaultdict[tuple[str, str], _Counter] = defaultdict(_Counter)
        self._failures: deque[SeqsvrError] = deque()
        self._ids = FakeIds()

    def async_client(self, on_call: Callable[[CallEvent], None] | None = None) -> AsyncClient:
        """Returns an asyncio client of this fake."""
        backend = _FakeBackend(self)

        class FakeClient(AsyncClient):
            def _backend_factory(self, options: Options) -> Callable[[object], Backend]:
                return lambda _: backend

        return FakeClient(on_call=on_call) if on_call else FakeClient()

    def client(self, on_call: Callable[[CallEvent], None] | None = None) -> Client:
        """Returns a blocking client of this fake."""
        client = Client.__new__(Client)
        client._client = self.async_client(on_call)
        return client

    def skip(self, space: str, key: Key, count: int) -> None:
        """Declares the key's next `count` numbers a gap, as the loss of a machine would."""
        if count < 1:
            raise ValueError("count must be positive")
        with self._lock:
            counter = self._counter(space, str(key))
            counter.skip_to(counter.value + count, "skip")

    def fail(self, error: SeqsvrError, times: int = 1) -> None:
        """Fails the next calls; each key of a `_many` call counts as one.

        If the error has `may_have_allocated` set, the call takes effect first, as when a reply is lost.
        """
        with self._lock:
            self._failures.extend([error] * times)

    def _serve(self, lane: Lane, entry: Entry) -> Json:
        with self._lock:
            failure = self._failures.popleft() if self._failures else None
            if failure and not failure.may_have_allocated:
                raise failure
            result = self._generate(lane) if lane.path else {"key": entry.key, **self._apply(lane, entry)}
            if failure:
                raise failure
            return result

    def _counter(self, space: str, key: str) -> _Counter:
        if len(key.encode()) > _NAME_BYTES_MAX:
            raise invalid(f"the key has more than {_NAME_BYTES_MAX} bytes")
        if space == "uid" and (not re.fullmatch("0|[1-9][0-9]*", key) or int(key) > _UID_MAX):
            raise invalid(f"uid {key!r} is not an integer from 0 to {_UID_MAX} without leading zeros")
        return self._counters[space, key]

    def _apply(self, lane: Lane, entry: Entry) -> Json:
        counter = self._counter(lane.space, entry.key)
        arguments: Json = dict(lane.fields)
        match lane.operation:
            case "alloc":
                return counter.alloc(entry.number, entry.request_id)
            case "diff":
                return counter.diff(entry.number)
            case "advance":
                return counter.advance(**arguments)
            case "gaps":
                return {"gaps": list(counter.gaps)}
            case _:
                return {"current": counter.value}

    def _generate(self, lane: Lane) -> Json:
        kind, _, value = map(unquote, lane.path.removeprefix("/v1/ids/").partition("/"))
        if lane.operation == "parse_id":
            return parse(kind, value)
        return {"ids": [{"id": text} for text in self._ids.generate(kind, dict(lane.fields))]}


class _FakeBackend:
    def __init__(self, fake: Fake) -> None:
        self._fake = fake

    def submit(self, lane: Lane, entry: Entry) -> None:
        entry.attempts = 1
        entry.finish(self._fake._serve(lane, entry))

    def feed(self, space: str, sink: Sink) -> Feed:
        return _FakeFeed(self._fake, space, sink)

    def close(self) -> None:
        """Does nothing, because calls never wait."""


class _FakeFeed:
    """Uses no timer, because a test may have stopped the clock of its event loop."""

    def __init__(self, fake: Fake, space: str, sink: Sink) -> None:
        self._fake, self._space, self._sink = fake, space, sink
        self._loop = asyncio.get_running_loop()
        self._counters: dict[str, _Counter] = {}

    def add(self, key: str) -> None:
        try:
            with self._fake._lock:
                self._counters[key] = self._fake._counter(self._space, key)
                self._counters[key].watchers.add((self, key))
        except RefusedError as error:
            problem = {"status": 400, "kind": error.kind, "detail": error.message, "remedy": "correct the key"}
            self._sink.receive({"key": key, "error": problem})
        self.report(key)

    def remove(self, key: str) -> None:
        with self._fake._lock:
            if counter := self._counters.pop(key, None):
                counter.watchers.remove((self, key))

    def close(self) -> None:
        for key in list(self._counters):
            self.remove(key)

    def report(self, key: str) -> None:
        """Passes on a key's value. The fake's clients may run on different threads, so any thread may call it."""
        if not is_current(self._loop):
            with contextlib.suppress(RuntimeError):  # the loop may have been closed
                self._loop.call_soon_threadsafe(self.report, key)
        elif counter := self._counters.get(key):
            self._sink.receive({"key": key, "current": counter.value})
