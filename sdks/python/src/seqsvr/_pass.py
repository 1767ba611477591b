"""What the keys of a call share: their room in the windows, and their patience with a Set that is down."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Sequence

from ._arguments import Key, routing_text
from ._backend import Entry, Lane
from ._errors import UnavailableError
from ._gate import Gate, Ticket
from ._order import Place
from ._router import Route, Router
from ._setstate import WRITES, SetState

DEFAULT_TIMEOUT = 10.0

Share = tuple[SetState, Gate, Ticket]
"""The part of a call that goes through one window. The ticket counts its unserved keys."""


def _ignore(_admitted: bool) -> None:
    """Takes the decision about a call that has left."""


class Pass:
    """Belongs to the event loop. `decide` starts the call, or fails it as busy."""

    __slots__ = (
        "_decide",
        "_down",
        "_gives_up",
        "_left",
        "_place",
        "_router",
        "_shares",
        "_timer",
        "deadline",
        "generation",
        "routes",
        "timeout",
    )

    routes: list[Route]
    """The route of each key, as of the Router's `generation`."""

    def __init__(self, router: Router, timeout: float, deadline: float, decide: Callable[[bool], None]) -> None:
        self._router = router
        self.timeout = timeout
        self._decide = decide
        self.deadline = deadline
        self.generation = router.generation
        self._shares: Sequence[Share] = ()
        self._place: Place | None = None
        self._left = False
        self._down: dict[Entry, str] = {}
        """The entries that have been in a down Set, with the node's message."""
        self._gives_up = False
        self._timer: asyncio.TimerHandle | None = None

    @property
    def queued(self) -> bool:
        """Whether the call is waiting behind other calls, and not only for the end of a stall."""
        return any(gate.queued(ticket) > 0 for _, gate, ticket in self._shares)

    def enter(self, now: float, lane: Lane, keys: Sequence[Key], expire: Callable[[], None]) -> None:
        """A call is admitted whole. It waits only at its fullest window, and takes room in the others as it starts.

        If it has to wait, `expire` runs at its deadline.
        """
        routes = self.routes = self._router.lookup(lane, keys)
        if lane.path:  # ID calls pass no gate.
            self._decide(True)
            return
        if routes.count(routes[0]) == len(routes):
            share = self._share(routes[0].state, lane, len(routes))
            self._shares = (share,)
            fullest = share if share[1].full else None
        else:
            self._shares = [self._share(state, lane, count) for state, count in Counter([r.state for r in routes]).items()]
            fullest = self._fullest(now)
        order = self._router.order
        if (fullest or order.last) and lane.operation in WRITES:
            self._place = order.join(lane.space, [routing_text(key) for key in keys])
        elif not fullest:
            self._take_room(now)
            self._decide(True)
            return
        self._timer = self._router.loop.call_later(self.deadline - now, expire)
        if fullest:
            state, gate, ticket = fullest
            gate.enqueue(now, ticket)
            state.wake()
            return
        if len(self._shares) == 1:  # Its room limits how many calls can gather behind an earlier one.
            self._take_room(now)
        self._admit(True)

    def leave(self) -> None:
        self._left = True
        if self._timer:
            self._timer.cancel()
        for state, gate, ticket in self._shares:
            gate.leave(ticket)
            state.wake()
            ticket.decide = _ignore
        if self._place:
            self._router.order.ready(self._place, self._start)
        # These and the tickets refer back to the call. In a surge, such cycles would keep the garbage collector busy.
        self._decide, self._place = _ignore, None

    def served(self, entry: Entry) -> None:
        """A down Set must not hold up the results of a healthy one, unless the caller has asked for extra patience."""
        if len(self._shares) > 1:
            for state, gate, ticket in self._shares:
                if state is entry.route.state:
                    ticket.keys -= 1
                    if ticket.keys == 0:
                        gate.leave(ticket)
                        state.wake()
        if self._gives_up or self.timeout > DEFAULT_TIMEOUT or entry in self._down:
            return
        self._gives_up = True
        if self._down and not self._in_one_set():
            for lost, message in self._down.items():
                lost.fail(UnavailableError("unavailable", message))

    def set_down(self, entry: Entry, message: str) -> None:
        self.leave()
        self._down[entry] = message
        if self._gives_up and not self._in_one_set():
            entry.fail(UnavailableError("unavailable", message))

    def _in_one_set(self) -> bool:
        """Whether the current routes put all keys into one Set. Such a call has no healthy part to finish early."""
        routed = self.routes[0].choice is not None and self.generation == self._router.generation
        return routed and len(self._shares) == 1

    def _share(self, state: SetState, lane: Lane, keys: int) -> Share:
        return state, state.gate_of(lane), Ticket(keys, self.timeout, self.deadline, self._admit)

    def _fullest(self, now: float) -> Share | None:
        """A Set that is stalled must not hold up the keys of the others."""
        full = [share for share in self._shares if share[1].full]
        if len(self._shares) > 1:
            full = [(state, gate, ticket) for state, gate, ticket in full if not (state.down or gate.stalled(now))]
        return max(full, key=lambda share: share[1].load, default=None)

    def _admit(self, admitted: bool) -> None:
        if not admitted:
            self._decide(False)
        elif self._place:
            self._router.order.ready(self._place, self._start)
        else:
            self._start()

    def _start(self) -> None:
        if not self._left and not self._router.loop.is_closed():
            self._take_room(time.monotonic())
            self._decide(not self._router.closed)

    def _take_room(self, now: float) -> None:
        for _, gate, ticket in self._shares:
            if ticket.room == 0:
                gate.take(now, ticket)
