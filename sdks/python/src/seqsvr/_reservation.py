"""What the keys of a call share: their room in the windows, and their patience with a Set that is down."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from ._arguments import Key
from ._errors import SeqsvrError, UnavailableError
from ._gate import Ticket
from ._order import Place
from ._router import Route, Router
from ._setstate import WRITES
from ._window import LARGE_CALL, Window
from ._wire import Lane

DEFAULT_TIMEOUT = 10.0


class Part(Protocol):
    """One key of a call."""

    def fail(self, error: SeqsvrError) -> None: ...


def _ignore(_admitted: bool) -> None:
    """Takes the decision about a call that has left."""


@dataclass(slots=True, eq=False)
class Reservation:
    """Belongs to the event loop."""

    _router: Router
    _lane: Lane
    timeout: float
    deadline: float
    _decide: Callable[[bool], None]
    """Starts the call, or fails it as busy."""
    routes: Sequence[Route] = ()
    """The route of each key, as of the Router's `generation`."""
    generation: int = 0
    _tickets: dict[Window, Ticket] = field(default_factory=dict)
    _waits_at: Window | None = None
    _place: Place | None = None
    _timer: asyncio.TimerHandle | None = None
    _left: bool = False
    _down: dict[Part, str] = field(default_factory=dict)
    """The entries that have been in a down Set, with the node's message."""
    _gives_up: bool = False

    def enter(self, now: float, keys: Sequence[Key], expire: Callable[[], None]) -> None:
        """A call is admitted whole. It waits only at its fullest window, and takes room in the others as it starts.

        If it has to wait, `expire` runs at its deadline.
        """
        lane, self.generation = self._lane, self._router.generation
        routes = self.routes = self._router.lookup(lane, keys)
        if lane.path:  # ID calls pass no window.
            self._decide(True)
            return
        if routes.count(routes[0]) == len(routes):
            counts = {self._window_of(routes[0]): len(routes)}
        else:
            counts = Counter(map(self._window_of, routes))
        for window, count in counts.items():
            self._tickets[window] = Ticket(count, self.timeout, self.deadline, self._admit)
        awaited = [window for window in counts if len(counts) == 1 or not window.limit.silent(now)]
        full = {window: pressure for window in awaited if (pressure := window.pressure(self._tickets[window]))}
        fullest = self._waits_at = max(full, key=full.__getitem__) if full else None
        if lane.operation in WRITES:
            # Under the same routes, two calls with one window each meet at one gate, if both are small or both large.
            kind = None if len(counts) > 1 else 2 * self.generation + (len(keys) > LARGE_CALL)
            self._place = self._router.order.join(kind, lane.space, keys, fullest is not None)
        if fullest or self._place:
            self._timer = self._router.loop.call_later(self.deadline - now, expire)
        if fullest:
            fullest.wait(self._tickets[fullest])
            return
        if len(counts) == 1:  # The room of a call that follows an earlier write limits how many such calls can gather.
            self._take_room(now)
        self._admit(True)

    def refused_at_deadline(self, now: float) -> bool:
        """Reports whether the call has run out of time at a congested window, and so is refused. Any thread may ask."""
        window = self._waits_at
        if not window or now < self.deadline or not window.limit.congested(now):
            return False
        window.limit.missed = now
        return True

    def timed_out(self, now: float, route: Route) -> None:
        """Records that a sent key has ended without an answer, unless it was cancelled. Any thread may call it."""
        if self._tickets and now >= self.deadline:
            self._window_of(route).limit.missed = now

    def release(self, route: Route) -> None:
        """Frees the room of one key, so that a call which waits for its last key does not hold up other calls."""
        window = self._window_of(route)
        if (ticket := self._tickets.get(window)) and ticket.room > 0:
            window.keep(ticket, ticket.room - 1)

    def leave(self) -> None:
        self._left = True
        if self._timer:
            self._timer.cancel()
        for window, ticket in self._tickets.items():
            window.keep(ticket, 0)
            ticket.decide = _ignore
        if self._place:
            self._router.order.ready(self._place, self._start)
        # These and the tickets refer back to the call. In a surge, such cycles would keep the garbage collector busy.
        self._decide, self._place = _ignore, None

    def served(self, entry: Part) -> None:
        """A down Set must not hold up the results of a healthy one, unless the caller has asked for extra patience."""
        if self._gives_up or self.timeout > DEFAULT_TIMEOUT or entry in self._down:
            return
        self._gives_up = True
        if self._down and not self._in_one_set():
            for lost, message in self._down.items():
                lost.fail(UnavailableError("unavailable", message))

    def set_down(self, entry: Part, message: str) -> None:
        self._down[entry] = message
        if self._gives_up and not self._in_one_set():
            entry.fail(UnavailableError("unavailable", message))

    def _in_one_set(self) -> bool:
        """Whether the current routes put all keys into one Set. Such a call has no healthy part to finish early."""
        routed = self.routes[0].choice is not None and self.generation == self._router.generation
        return routed and len(self._tickets) == 1

    def _window_of(self, route: Route) -> Window:
        return route.state.window_of(self._lane, route.exact)

    def _admit(self, admitted: bool) -> None:
        self._waits_at = None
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
        for window, ticket in self._tickets.items():
            if ticket.room == 0:
                window.take(now, ticket)
