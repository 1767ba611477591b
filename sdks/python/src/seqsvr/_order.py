"""Starts the writes of a key in the order of their calls.

The gates cannot: two such calls wait at different ones if they span Sets, or if the routes have changed between them.
"""

from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass(slots=True, eq=False)
class Place:
    """A write that could not start at once."""

    space: str
    keys: list[str]
    ahead: int = 0
    """How many earlier writes of the same keys have not started."""
    behind: list["Place"] = field(default_factory=list)
    start: Callable[[], None] | None = None
    """Set once the call has room, or has ended."""


class Order:
    def __init__(self) -> None:
        self.last: dict[str, dict[str, Place]] = {}
        """For each space and key, the latest write that has yet to start."""

    def join(self, space: str, keys: list[str]) -> Place:
        place = Place(space, keys)
        last = self.last.setdefault(space, {})
        for earlier in {last[key] for key in keys if key in last}:
            earlier.behind.append(place)
            place.ahead += 1
        last.update(dict.fromkeys(keys, place))
        return place

    def ready(self, place: Place, start: Callable[[], None]) -> None:
        """Runs `start` after those of the places ahead. Only the first call for a place counts."""
        if place.start:
            return
        place.start = start
        due = [(place, start)] if place.ahead == 0 else []
        for current, run in due:
            run()
            self._forget(current)
            for later in current.behind:
                later.ahead -= 1
                if later.ahead == 0 and later.start:
                    due.append((later, later.start))

    def _forget(self, place: Place) -> None:
        last = self.last[place.space]
        for key in place.keys:
            if last.get(key) is place:
                del last[key]
        if not last:
            del self.last[place.space]
