"""Starts the writes of a key in the order of their calls.

The gates alone cannot: two such calls wait at different gates if one is large or spans Sets, or if the routes
have changed between them.

Indexing every key would be much of the cost of a fan-out or a surge. So waiting writes are indexed only when
a write arrives that might pass them.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from ._arguments import Key, routing_text


@dataclass(slots=True, eq=False)
class Place:
    """A write that could not start at once."""

    space: str
    keys: Sequence[Key]
    ahead: int = 0
    """How many earlier writes of the same keys have not started."""
    behind: list[Place] | None = None
    start: Callable[[], None] | None = None
    """Set once the call has room, or has ended."""


class Order:
    def __init__(self) -> None:
        self._last: dict[tuple[str, str], Place] = {}
        """The latest indexed write of each space and key."""
        self._recent: dict[Place, None] = {}
        """The writes that are not indexed. They are all of one kind, and no indexed write is ahead of them."""
        self._kind: int | None = None

    def join(self, kind: int | None, space: str, keys: Sequence[Key], waits: bool) -> Place | None:
        """Returns a place for a write that `waits` at a gate, or that must follow an earlier write.

        Two writes may state the same `kind` only if a common key would take them through the same gate.
        """
        if kind is None or kind != self._kind:
            self._index_recent()
        self._kind = kind
        blocked = bool(self._last) and not self._last.keys().isdisjoint(_names(space, keys))
        if not waits and not blocked:
            return None
        place = Place(space, keys)
        self._recent[place] = None
        if blocked:
            self._index_recent()
        return place

    def ready(self, place: Place, start: Callable[[], None]) -> None:
        """Runs `start` after those of the places ahead. Only the first call for a place counts."""
        if place.start:
            return
        place.start = start
        if place in self._recent:
            del self._recent[place]
            start()
            return
        due = [(place, start)] if place.ahead == 0 else []
        for current, run in due:
            run()
            for name in _names(current.space, current.keys):
                if self._last.get(name) is current:
                    del self._last[name]
            for later in current.behind or ():
                later.ahead -= 1
                if later.ahead == 0 and later.start:
                    due.append((later, later.start))

    def _index_recent(self) -> None:
        for place in self._recent:
            names = _names(place.space, place.keys)
            for earlier in {self._last[name] for name in names if name in self._last}:
                if earlier.behind is None:
                    earlier.behind = []
                earlier.behind.append(place)
                place.ahead += 1
            self._last.update(dict.fromkeys(names, place))
        self._recent.clear()


def _names(space: str, keys: Sequence[Key]) -> list[tuple[str, str]]:
    return [(space, routing_text(key)) for key in keys]
