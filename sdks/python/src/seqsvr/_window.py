"""Limits the keys in flight to a Set. sdks/DESIGN.md gives the reasons for the constants."""

import asyncio
import math

from ._clock import monotonic
from ._gate import Gate, Ticket
from ._limit import TARGET_DELAY, Answer, Limit
from ._nodes import Latency

LARGE_CALL = 128
REVIEW_EVERY = 0.025
ROOM_HELD_FOR = 0.5


class Window:
    """Admits calls as its Limit decides, and refuses them only while it is congested. It belongs to one event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.limit = Limit()
        self.latency = Latency(trusts_first=True)
        # Small and large calls wait apart, and each kind may fill the limit, so neither holds up the other.
        self._small, self._large = Gate(), Gate()
        self._woken = self._reviewing = False

    @property
    def in_flight(self) -> int:
        return self._small.in_flight + self._large.in_flight

    def pressure(self, ticket: Ticket) -> float:
        """Returns 0 if a call finds room, and otherwise a number that is higher for a fuller window."""
        gate = self._gate_of(ticket)
        return 1 + gate.in_flight / self.limit.keys if gate.waiting or gate.in_flight >= self.limit.keys else 0

    def take(self, now: float, ticket: Ticket) -> None:
        """Occupies room even if the window is full."""
        self._gate_of(ticket).take(now, ticket)

    def wait(self, ticket: Ticket) -> None:
        self._gate_of(ticket).waiting[ticket] = None
        self._wake()
        self._schedule_review(0)

    def keep(self, ticket: Ticket, keys: int) -> None:
        """Frees all of a call's room but that of the given keys. With 0, the call also stops waiting."""
        self._gate_of(ticket).keep(ticket, keys)
        self._wake()

    def answered(self, now: float, answer: Answer) -> None:
        """Adapts the limit. Call it before the answered keys leave their room."""
        if answer.keys > 0:
            self.latency.record(now - answer.sent)
        self.limit.answered(now, answer, self.in_flight)
        self._wake()

    def refused(self, now: float, sent: float) -> None:
        self.limit.refused(now, sent, self.in_flight)

    def time_needed(self, now: float, timeout: float) -> float:
        """Returns how much time a key must have left to be worth sending.

        Only in a congested Set does a late attempt take the place of one with better chances. Fresh keys are
        sent, and go on measuring the delay.
        """
        return min(self.latency.mean + 2 * TARGET_DELAY, timeout / 2) if self.limit.congested(now) else -math.inf

    def admit(self, now: float) -> None:
        """Starts waiting calls while there is room, and refuses those that are too late."""
        self._woken = False
        for gate in (self._small, self._large):
            # A call that is unanswered for so long waits for a failover, and does not load the Set.
            gate.expire(now - max(ROOM_HELD_FOR, 2 * self.latency.bound))
            while ticket := next(iter(gate.waiting), None):
                refused = self.limit.congested(now) and gate.refuses(now, ticket, 1.5 * self.latency.mean)
                if not refused and gate.in_flight >= self.limit.keys:
                    break
                del gate.waiting[ticket]
                if refused:
                    self.limit.missed = now
                else:
                    gate.take(now, ticket)
                if ticket.holder:
                    ticket.holder.admit(not refused)

    def close(self) -> None:
        for ticket in [*self._small.waiting, *self._large.waiting]:
            if ticket.holder:
                ticket.holder.admit(False)

    def _gate_of(self, ticket: Ticket) -> Gate:
        return self._large if ticket.keys > LARGE_CALL else self._small

    def _crowded(self) -> bool:
        return bool(self._small.waiting or self._large.waiting)

    def _wake(self) -> None:
        """Admits soon and not now, so that no call starts while another one is being settled."""
        if not self._woken and (self._small.waiting or self._large.waiting) and not self._loop.is_closed():
            self._woken = True
            self._loop.call_soon(lambda: self.admit(monotonic()))

    def _schedule_review(self, after: float) -> None:
        """A timer runs behind the other work of the event loop, so its lateness shows whether there is CPU to spare."""
        if not self._reviewing and self._crowded():
            self._reviewing = True
            self._loop.call_later(after, self._review, monotonic() + after)

    def _review(self, due: float) -> None:
        now = monotonic()
        grew = self._crowded() and self.limit.review(now, now - due, self.in_flight)
        self._reviewing = False
        self.admit(now)
        self._schedule_review(0 if grew else REVIEW_EVERY)
