"""What the keys of a call share: their room in a window, and their patience with a Set that is down."""

import asyncio
from collections.abc import Callable

from ._backend import Entry
from ._errors import UnavailableError
from ._gate import Gate, Ticket
from ._setstate import SetState

DEFAULT_TIMEOUT = 10.0


class Pass:
    """Belongs to the event loop."""

    __slots__ = ("_down", "_gives_up", "_timer", "gate", "state", "ticket")

    def __init__(self, state: SetState, gate: Gate | None, ticket: Ticket) -> None:
        self.state = state
        self.gate = gate
        self.ticket = ticket
        self._down: dict[Entry, str] = {}
        """The entries that have been in a down Set, with the node's message."""
        self._gives_up = False
        self._timer: asyncio.TimerHandle | None = None

    @property
    def queued(self) -> bool:
        """Whether the call is waiting behind other calls, and not only for the end of a stall."""
        return self.gate is not None and self.gate.queued(self.ticket) > 0

    def enter(self, now: float, expire: Callable[[], None]) -> None:
        """If the call has to wait, `expire` runs at its deadline."""
        if self.gate is None or self.gate.try_take(now, self.ticket):
            self.ticket.decide(True)
        else:
            self._timer = self.state.loop.call_later(self.ticket.deadline - now, expire)
            self.gate.enqueue(now, self.ticket)
            self.state.wake()

    def leave(self) -> None:
        if self._timer:
            self._timer.cancel()
        if self.gate:
            self.gate.leave(self.ticket)
            self.state.wake()

    def served(self, entry: Entry) -> None:
        """A down Set must not hold up the results of a healthy one, unless the caller has asked for extra patience."""
        if self._gives_up or self.ticket.timeout > DEFAULT_TIMEOUT or entry in self._down:
            return
        self._gives_up = True
        for lost, message in self._down.items():
            lost.fail(UnavailableError("unavailable", message))

    def set_down(self, entry: Entry, message: str) -> None:
        self.leave()
        self._down[entry] = message
        if self._gives_up:
            entry.fail(UnavailableError("unavailable", message))
