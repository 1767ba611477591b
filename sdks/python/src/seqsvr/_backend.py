"""What a client needs from a cluster, real or fake."""

import asyncio
from collections.abc import Callable, Collection
from typing import NamedTuple, Protocol

from ._errors import SeqsvrError
from ._transport import Attempt, Json


class Lane(NamedTuple):
    """What the entries of one request have in common."""

    operation: str
    space: str
    fields: tuple[tuple[str, object], ...] = ()
    """Further fields of the body."""
    path: str = ""
    """Set for the ID generators, whose calls are sent alone."""


class Entry:
    """One key of a call. Its future gets the key's JSON result or its error."""

    __slots__ = ("alone", "attempt", "attempts", "cause", "deadline", "failures", "future", "in_doubt", "key", "number", "request_id")

    def __init__(self, future: asyncio.Future[Json | SeqsvrError], deadline: float) -> None:
        self.future = future
        self.deadline = deadline
        self.key = ""
        self.number = 0
        """The count of an allocation, or the last number of a diff."""
        self.request_id = ""
        self.attempt: Attempt | None = None
        """The request in flight."""
        self.attempts = 0
        self.failures = 0
        self.cause = "no node has answered yet"
        self.in_doubt = False
        self.alone = False

    def fail(self, error: SeqsvrError) -> None:
        """Completes the entry with its own copy of the error, because an exception holds a traceback."""
        if self.future.done():
            return
        in_doubt = self.in_doubt or (self.attempt is not None and self.attempt.in_doubt)
        allocated = bool(self.request_id) and (in_doubt or error.may_have_allocated)
        self.future.set_result(type(error)(error.kind, error.message, allocated, self.request_id or None))


class Backend(Protocol):
    """Serves the calls of one client on one event loop."""

    def submit(self, lane: Lane, entry: Entry) -> None:
        """Arranges for the entry's future to complete by its deadline."""

    async def follow(self, space: str, keys: Collection[str], receive: Callable[[Json], None]) -> None:
        """Reports values and refusals of the keys until none is left. The collection may change."""

    def close(self) -> None:
        """Fails the pending entries and releases the connections."""
