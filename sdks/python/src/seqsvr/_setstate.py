"""What the client has learned about how much it may send to one Set."""

import asyncio
import math
import time

from ._backend import Lane
from ._budget import Budget
from ._gate import Gate

REVIEW_EVERY = 0.05  # how often waiting calls are reviewed while no reply arrives
DOUBT_AFTER = 1.0
DOUBT_EVERY = 5.0
WRITES = ("alloc", "advance")


class SetState:
    """Belongs to one event loop. Keys without a route share one."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.budget = Budget()
        self.down = False
        """Whether a node has reported the Set as down since it last served a key."""
        self._allocations = Gate()
        self._reads = Gate()
        self._woken = False
        self._timer: asyncio.TimerHandle | None = None
        self._served = -math.inf
        self._doubted = -math.inf

    def gate_of(self, lane: Lane) -> Gate:
        return self._allocations if lane.operation in WRITES else self._reads

    def served(self, now: float) -> None:
        """Records a reply that has served a key."""
        self._served = now
        self.down = False
        self.budget.earn()

    def doubts_node(self, now: float) -> bool:
        """Reports whether to ask another node about a Set that is said to be down.

        A node that is cut off says so of every Set, and differs from a healthy one only in that it serves nothing.
        """
        if now - self._served < DOUBT_AFTER or now - self._doubted < DOUBT_EVERY:
            return False
        self._doubted = now
        return True

    def wake(self) -> None:
        """Reviews the waiting calls soon. No call starts while another one is being settled."""
        if self._crowded() and not self._woken and not self.loop.is_closed():
            self._woken = True
            self.loop.call_soon(self._admit)

    def close(self) -> None:
        for ticket in [*self._allocations.waiting, *self._reads.waiting]:
            ticket.decide(False)

    def _crowded(self) -> bool:
        return bool(self._allocations.waiting or self._reads.waiting)

    def _admit(self) -> None:
        self._woken = False
        now = time.monotonic()
        for gate in (self._allocations, self._reads):
            while ticket := gate.next(now):
                ticket.decide(ticket.room > 0)
        if self._timer:
            self._timer.cancel()
        self._timer = self.loop.call_later(REVIEW_EVERY, self.wake) if self._crowded() else None
