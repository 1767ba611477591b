"""What a client needs from a cluster, real or fake."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from . import _timing as timing
from ._clock import monotonic
from ._errors import RefusedError, SeqsvrError, UnavailableError
from ._permit import Permit
from ._router import Route
from ._wire import Json, Lane

type Outcome = Json | SeqsvrError


@dataclass(slots=True, eq=False)
class Entry:
    """One key of a call, from its submission to its outcome.

    It belongs to the event loop, but the thread of a blocking caller may abandon it. No lock is needed:
    the loop sets `in_flight` and then reads `abandoned`, and the caller does the opposite. So an entry
    that is reported as not allocated is never sent.
    """

    permit: Permit
    route: Route
    """The route at the time of the call."""
    _on_finish: Callable[[Entry], None]
    key: str = ""
    number: int = 0
    """The count of an allocation, or the last number of a diff."""
    request_id: str = ""
    generated_id: bool = False
    outcome: Outcome | None = None
    abandoned: bool = False
    attempts: int = 0
    first_sent: float | None = None
    """When the first request with the entry was written."""
    node: str = ""
    """HOST:PORT of the latest attempt."""
    node_time: float = 0.0
    """The seconds that this node has reported in its latest reply."""
    cause: str = "no node has answered yet"
    in_flight: bool = False
    """Whether a node may be working on the entry right now."""
    in_doubt: bool = False
    """Whether an earlier attempt may have taken effect."""
    overdue_attempts: int = 0
    """How many earlier attempts are still listening for their replies."""
    refusal: RefusedError | None = None
    """A refusal that takes effect unless an overdue attempt succeeds."""

    @property
    def done(self) -> bool:
        return self.abandoned or self.outcome is not None

    @property
    def sendable(self) -> bool:
        return not self.abandoned and self.outcome is None and self.refusal is None

    def attempted_at(self, node: str) -> None:
        self.attempts += 1
        if node != self.node:
            self.node, self.node_time = node, 0.0

    def mark_sent(self) -> bool:
        """Reports whether the entry may be part of a request that is written now."""
        if not self.sendable:
            return False
        self.in_flight = True
        if self.first_sent is None:
            self.first_sent = monotonic()
        return not self.abandoned

    def attempt_failed(self, may_have_allocated: bool) -> None:
        self.in_doubt |= may_have_allocated
        self.in_flight = False

    def finish(self, outcome: Outcome) -> None:
        """Only the first outcome counts."""
        if self.outcome is None:
            self.outcome = outcome
            self._on_finish(self)

    def fail(self, error: SeqsvrError) -> None:
        self.finish(self._own(error))

    def expire(self) -> None:
        self.finish(self._timeout())

    def abandon(self) -> Outcome:
        """Ends the entry from any thread, and returns its outcome or else a timeout."""
        self.abandoned = True
        return self._timeout() if self.outcome is None else self.outcome

    def _timeout(self) -> SeqsvrError:
        now, start = monotonic(), self.permit.deadline - self.permit.timeout
        if self.in_flight or self.in_doubt:
            self.permit.timed_out(now, self.route)
        if self.first_sent is None:
            spent = timing.unsent(now - start)
        else:
            spent = timing.sent(self.first_sent - start, now - self.first_sent, self.attempts, self.node, self.node_time)
        return self._own(UnavailableError("unavailable", f"the timeout has passed: {self.cause}{spent}"))

    def _own(self, error: SeqsvrError) -> SeqsvrError:
        """Returns the entry's own copy of an error, because an exception holds a traceback."""
        allocated = bool(self.request_id) and (self.in_flight or self.in_doubt or error.may_have_allocated)
        return type(error)(error.kind, error.message, allocated, self.request_id or None)


class Sink(NamedTuple):
    """The receiving end of a watch."""

    receive: Callable[[Json], None]
    """Takes a key's value or refusal."""
    restored: Callable[[int], None]
    """Takes the time of the latest restore, before the values that follow it."""
    fail: Callable[[BaseException], None]
    """Ends the watch."""


class Feed(Protocol):
    """The sending end of a watch."""

    def add(self, key: str) -> None:
        """Starts to report a key, beginning with its current value."""

    def remove(self, key: str) -> None: ...

    def close(self) -> None: ...


class Backend(Protocol):
    """Serves the calls of one client on one event loop."""

    def submit(self, lane: Lane, entry: Entry) -> None:
        """Works on the entry until it is done."""

    def feed(self, space: str, sink: Sink) -> Feed: ...

    def close(self) -> None:
        """Fails the pending entries and releases the connections."""
