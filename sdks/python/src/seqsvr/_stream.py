"""One event stream of a watch."""

import asyncio
import logging
import math
from collections.abc import Callable
from functools import partial
from typing import NamedTuple
from urllib.parse import quote

from ._backend import Sink
from ._clock import monotonic
from ._config import log
from ._nodes import AVOID_ANSWERED, backoff
from ._request import Request, RetryableError, retryable
from ._transport import Transport
from ._turns import Turns
from ._wire import Json

WARN_EVERY = 30  # consecutive failures of a watch, which has no other way to report them
SETTLING_TIME = 1.0  # how long the first values may take after the stream's first bytes
LARGE_STREAM_KEYS = 512  # a stream with more keys waits for its turn to start; that of a join does not
NO_POSITION = "new"


class Owner(NamedTuple):
    """What the streams of a watch share, and what they tell it."""

    turns: Turns
    served: Callable[[], None]
    """All keys of a stream have a value."""
    at_limit: Callable[[str], None]
    leaving: Callable[[EventStream], None]
    """A stream's node is about to stop, and the stream will not reconnect."""


class EventStream:
    """Keeps one stream open, and moves it to another node when it ends or falls silent."""

    def __init__(self, transport: Transport, space: str, sink: Sink, owner: Owner, keys: list[str], size: int) -> None:
        self._transport = transport
        self._space = space
        self._sink = sink
        self._owner = owner
        self._awaiting_turn = False
        self._end_turn: Callable[[], None] = lambda: None
        self._turn_ends_at = 0
        """The count of events at which the connection's keys have all been reported."""
        self.keys = dict.fromkeys(keys)
        """The keys that are still wanted. The node reports the removed ones too, until the next connection."""
        self.unserved = set(keys)
        """The wanted keys that have had no value on the present connection."""
        self.predecessor: EventStream | None = None
        """Reports the same keys from a stopping node, until all of them have a value here."""
        self._position = NO_POSITION
        """Every key's changes up to here have arrived, so the next connection needs only the later ones."""
        self._leaving = False
        self.bytes = size
        """The size of the first request's key list."""
        self._initial_keys = len(keys)
        self._events = 0
        self._first_heard_at = math.inf
        self._failures = 0
        self._task = asyncio.create_task(self._run())
        self._task.add_done_callback(self._ended)

    @property
    def sparse(self) -> bool:
        """Whether most of the keys have been removed."""
        return 2 * len(self.keys) < self._initial_keys

    @property
    def settled(self) -> bool:
        """Whether the stream has had its chance to report each key, or would lose nothing if it were replaced."""
        if self._awaiting_turn or not self.keys:
            return True
        return self._events >= self._initial_keys or monotonic() - self._first_heard_at >= SETTLING_TIME

    def succeed(self, predecessor: EventStream) -> None:
        """Takes over from a stream that has all these keys. It must be called before this one has run."""
        self.predecessor = predecessor
        self._position = predecessor._position

    def stop(self) -> None:
        self._task.cancel()
        self._stop_predecessor()

    def remove(self, key: str) -> None:
        self.keys.pop(key, None)
        if self.predecessor:
            self.predecessor.remove(key)
        self._stop_awaiting(key)

    def _stop_predecessor(self) -> None:
        if self.predecessor:
            self.predecessor.stop()
            self.predecessor = None

    def _stop_awaiting(self, key: str) -> None:
        if key not in self.unserved:
            return
        self.unserved.remove(key)
        if not self.unserved:
            self._all_served()

    def _all_served(self) -> None:
        self.unserved = set()  # a set never shrinks
        self._stop_predecessor()
        self._owner.served()

    def _reach(self, position: str) -> None:
        """A position stands for a value of each key, because a resumed connection leaves out the unchanged ones."""
        self._position = position
        self._failures = 0
        self._end_turn()
        if self.unserved:
            self._all_served()

    def _ended(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()):
            self._sink.fail(error)

    async def _run(self) -> None:
        while not self._leaving and await self._take_turn():
            try:
                request = self._request()
                await self._transport.stream(request, partial(self._receive, request))
                if self.keys:
                    self._transport.avoid(request, AVOID_ANSWERED)
            except RetryableError as error:
                level = logging.WARNING if self._failures % WARN_EVERY == WARN_EVERY - 1 else logging.DEBUG
                log.log(level, "reconnecting a watch of space %s: %s", self._space, error)
            finally:
                self._end_turn()
            self.unserved = set(self.keys)
            self._failures += 1
            await asyncio.sleep(backoff(self._failures))

    async def _take_turn(self) -> bool:
        """Returns False if the stream has no keys left."""
        if len(self.keys) > LARGE_STREAM_KEYS:
            self._awaiting_turn = True
            self._end_turn = await self._owner.turns.take()
            self._awaiting_turn = False
            self._turn_ends_at = self._events + len(self.keys)
        if not self.keys:
            self._end_turn()
        return bool(self.keys)

    def _request(self) -> Request:
        """Allows the node enough time between heartbeats."""
        nodes, keys = self._transport.nodes, list(self.keys)
        node, timeout = nodes.current, nodes.attempt_timeout(self._failures, "watch")
        heartbeat_ms = min(1000, max(100, round(timeout * 1000 * 5 / 14)))
        body = {"partial": True, "space": self._space, "keys": keys, "heartbeat_ms": heartbeat_ms}
        path = f"/v1/watch?numbers=number&handover=true&resume={quote(self._position, safe=':,=')}"
        return Request(node, path, lambda: body, max(timeout, heartbeat_ms * 14 / 5 / 1000))

    def _receive(self, request: Request, events: list[Json]) -> None:
        self._first_heard_at = min(self._first_heard_at, monotonic())
        self._sink.restored(request.restored)
        self._events += len(events)
        if self._events >= self._turn_ends_at:
            self._end_turn()
        for event in events:
            problem = event.get("error")
            if "leaving" in event:
                self._leaving = True
                self._transport.avoid(request, AVOID_ANSWERED)
                self._owner.leaving(self)
            elif "position" in event:
                self._reach(event["position"])
            elif problem is None or not retryable(problem["status"]):
                self._failures = 0
                self._stop_awaiting(event["key"])
                self._sink.receive(event)
            elif problem["kind"] == "busy":
                self._owner.at_limit(problem["detail"])
