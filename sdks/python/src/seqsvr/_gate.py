"""Limits the keys in flight, and queues whole calls in order of arrival."""

import math
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass

from ._budget import CONGESTED_FOR
from ._nodes import Latency
from ._window import Answer, Window

PROGRESS_GAP_MAX = 0.1  # the most that the time between two replies counts as queueing
ROOM_HELD_FOR = 1.0  # a call that is unanswered after this time, and after twice the usual delay, waits for a failover
STALLED_AFTER = 0.5


@dataclass(slots=True, eq=False)
class Ticket:
    """A call's place at a Gate."""

    keys: int
    timeout: float
    deadline: float
    decide: Callable[[bool], None]
    """Starts the call, or fails it as busy."""
    room: int = 0
    """The keys that the call occupies in the window."""


class Gate:
    """A window with its queue. It is pure: it is told the time."""

    def __init__(self) -> None:
        self.window = Window()
        self._service = Latency()
        self.waiting: OrderedDict[Ticket, float] = OrderedDict()
        """The waiting calls, with the reading of the busy clock at their arrival."""
        self._holding: OrderedDict[Ticket, float] = OrderedDict()
        """The calls that have room, with the time of their admission."""
        self._in_flight = 0
        self._busy = 0.0
        """A clock that runs only while replies arrive, so that it measures queueing and leaves stalls out."""
        self._progressed = 0.0
        self._quiet_since = 0.0
        """The time of the latest reply or, once a call has followed it, of that call."""
        self._replied = True
        # The most patient call that was recently refused, which proves that calls like it do not fit.
        self._missed_at, self._missed_timeout = -math.inf, 0.0

    @property
    def usual(self) -> float:
        """A delay that answers rarely exceed."""
        return self._service.bound

    @property
    def full(self) -> bool:
        """Whether a call must wait. Any room admits a call of any size."""
        return bool(self.waiting) or self._in_flight >= self.window.limit

    @property
    def load(self) -> float:
        return self._in_flight / self.window.limit

    def stalled(self, now: float) -> bool:
        """Reports whether a full window waits for a failover, and not for its turn."""
        return now - self._quiet_since >= max(STALLED_AFTER, 2 * self.usual)

    def enqueue(self, now: float, ticket: Ticket) -> None:
        if not self.waiting:
            self._busy, self._progressed = 0.0, now
        self.waiting[ticket] = self._busy

    def next(self, now: float) -> Ticket | None:
        """Returns the next call whose wait is over, if any. It has room unless it is refused."""
        if not self.waiting:
            return None
        self.window.note_full(now)
        stuck_since = now - max(ROOM_HELD_FOR, 2 * self.usual)
        while self._holding and next(iter(self._holding.values())) <= stuck_since:
            self.leave(next(iter(self._holding)))
        ticket = next(iter(self.waiting))
        too_late = self._too_late(now, ticket)
        if not too_late and self._in_flight >= self.window.limit:
            return None
        del self.waiting[ticket]
        if not too_late:
            self.take(now, ticket)
        elif 2 * ticket.timeout >= self._missed_timeout or now - self._missed_at >= CONGESTED_FOR:
            self._missed_at, self._missed_timeout = now, ticket.timeout
        return ticket

    def leave(self, ticket: Ticket) -> None:
        """Frees a call's room or its place in the queue. Further calls do nothing."""
        (self._holding if ticket.room else self.waiting).pop(ticket, None)
        self._in_flight -= ticket.room
        ticket.room = 0

    def queued(self, ticket: Ticket) -> float:
        """Returns how long a waiting call has been behind other work."""
        return self._busy - self.waiting.get(ticket, self._busy)

    def answered(self, now: float, answer: Answer) -> None:
        """Adapts the window. Call it before the answered calls leave."""
        self._service.record(now - answer.sent)
        self.window.answered(now, answer, self._in_flight)
        self._progress(now)

    def refused(self, now: float, sent: float) -> None:
        self.window.refused(now, sent, self._in_flight)
        self._progress(now)

    def take(self, now: float, ticket: Ticket) -> None:
        """One large call must not keep small ones waiting, so it takes at most half of the window."""
        if self._replied:
            self._quiet_since, self._replied = now, False
        ticket.room = min(ticket.keys, (self.window.limit + 1) // 2)
        self._in_flight += ticket.room
        self._holding[ticket] = now

    def _progress(self, now: float) -> None:
        self._busy += min(now - self._progressed, PROGRESS_GAP_MAX)
        self._progressed = self._quiet_since = now
        self._replied = True

    def _too_late(self, now: float, ticket: Ticket) -> bool:
        if ticket.timeout <= 2 * self._missed_timeout and now - self._missed_at < CONGESTED_FOR:
            # In a surge, all calls start with just this much time, so it needs a wide margin.
            return ticket.deadline - now < min(max(3 * self.usual, ticket.timeout / 4), ticket.timeout * 0.75)
        needed = max(self.usual, ticket.timeout / 10)
        # A call that has lost its time in a stall, and not in the queue, keeps its chance.
        queued = self.queued(ticket)
        return queued > 0 and ticket.deadline - now < min(needed, 2 * queued)
