"""Counts the keys in flight of either small or large calls, and queues those calls in order of arrival."""

import math
from collections import OrderedDict
from dataclasses import dataclass
from typing import Protocol

from ._limit import CONGESTED_FOR


class Holder(Protocol):
    """A ticket holds this and not a bound method, which would be one more object for the garbage collector to track."""

    def admit(self, admitted: bool, /) -> None:
        """Starts the call, or fails it as busy."""


@dataclass(slots=True, eq=False)
class Ticket:
    """A call's place at a Gate."""

    keys: int
    timeout: float
    deadline: float
    holder: Holder | None
    """None once the call has left."""
    room: int = 0
    """The keys that the call occupies in the window."""


class Gate:
    def __init__(self) -> None:
        self.in_flight = 0
        self.waiting: OrderedDict[Ticket, None] = OrderedDict()
        self._holding: OrderedDict[Ticket, float] = OrderedDict()
        """The calls that have room, with the time of their admission."""
        # The most patient call that was recently refused, which proves that calls like it do not fit.
        self._refused_at, self._refused_timeout = -math.inf, 0.0

    def take(self, now: float, ticket: Ticket) -> None:
        ticket.room = ticket.keys
        self.in_flight += ticket.room
        self._holding[ticket] = now

    def keep(self, ticket: Ticket, keys: int) -> None:
        """Frees all of a call's room but that of the given keys. With 0, the call also leaves the line."""
        if keys == 0:
            (self._holding if ticket.room else self.waiting).pop(ticket, None)
        self.in_flight -= ticket.room - keys
        ticket.room = keys

    def expire(self, admitted: float) -> None:
        """Frees the room of the calls that were admitted up to the given time."""
        while self._holding and next(iter(self._holding.values())) <= admitted:
            self.keep(next(iter(self._holding)), 0)

    def refuses(self, now: float, ticket: Ticket, service: float) -> bool:
        """Decides whether to refuse a waiting call, because it would probably miss its deadline after the service time."""
        timeout, left = ticket.timeout, ticket.deadline - now
        surge = now - self._refused_at < CONGESTED_FOR
        # A call that has hardly waited keeps its chance, so that the delay goes on being measured.
        margin = min(max(service, timeout / 10), 2 * (timeout - left))
        if surge and timeout <= 2 * self._refused_timeout:
            # In a surge, all calls start with just this much time, so the margin must be wide.
            margin = min(max(3 * service, timeout / 4), timeout * 0.75)
        if left < margin and (not surge or 2 * timeout >= self._refused_timeout):
            self._refused_at, self._refused_timeout = now, timeout
        return left < margin
