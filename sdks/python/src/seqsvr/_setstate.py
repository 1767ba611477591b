"""What the client has learned about how much it may send to one Set."""

import asyncio
import math

from ._budget import Budget
from ._window import Window
from ._wire import Lane

SUSPECT_AFTER = 1.0
SUSPECT_EVERY = 5.0
WRITES = ("alloc", "advance")


class SetState:
    """Belongs to one event loop. Keys without a route share one."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.budget = Budget()
        self.down = False
        """Whether a node has reported the Set as down since it last served a key."""
        self._ordinary, self._exact, self._reads = Window(loop), Window(loop), Window(loop)
        self._served = self._suspected = -math.inf

    def window_of(self, lane: Lane, exact: bool) -> Window:
        """The delays of the three kinds of calls differ by orders of magnitude, so each has its own window."""
        if lane.operation not in WRITES:
            return self._reads
        return self._exact if exact else self._ordinary

    def served(self, now: float) -> None:
        """Records a reply that has served a key."""
        self._served = now
        self.down = False
        self.budget.earn()

    def suspects_node(self, now: float) -> bool:
        """Reports whether to ask another node about a Set that is said to be down.

        A node that is cut off says so of every Set, and differs from a healthy one only in that it serves nothing.
        """
        if now - self._served < SUSPECT_AFTER or now - self._suspected < SUSPECT_EVERY:
            return False
        self._suspected = now
        return True

    def close(self) -> None:
        for window in (self._ordinary, self._exact, self._reads):
            window.close()
