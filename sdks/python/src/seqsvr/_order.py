"""Starts the writes of a key in the order of their calls.

The gates cannot: two such calls wait at different ones if they span Sets, or if the routes have changed between them.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

Name = tuple[str, str]


@dataclass(slots=True, eq=False)
class Place:
    """A write that could not start at once."""

    names: list[Name]
    ahead: int = 0
    """How many earlier writes of the same keys have not started."""
    behind: list["Place"] = field(default_factory=list)
    start: Callable[[], None] | None = None
    """Set once the call has room, or has ended."""


class Order:
    def __init__(self) -> None:
        self.last: dict[Name, Place] = {}
        """For each space and key, the latest write that has yet to start."""

    def join(self, names: list[Name]) -> Place:
        place = Place(names)
        for earlier in {self.last[name] for name in names if name in self.last}:
            earlier.behind.append(place)
            place.ahead += 1
        self.last.update(dict.fromkeys(names, place))
        return place

    def ready(self, place: Place, start: Callable[[], None]) -> None:
        """Runs `start` after those of the places ahead. Only the first call for a place counts."""
        if place.start:
            return
        place.start = start
        due = [(place, start)] if place.ahead == 0 else []
        for current, run in due:
            run()
            for name in current.names:
                if self.last.get(name) is current:
                    del self.last[name]
            for later in current.behind:
                later.ahead -= 1
                if later.ahead == 0 and later.start:
                    due.append((later, later.start))
