"""The shapes of requests and replies, which all layers share."""

from typing import Any, NamedTuple

Json = dict[str, Any]


class Lane(NamedTuple):
    """What the entries of one request have in common."""

    operation: str
    space: str
    fields: tuple[tuple[str, object], ...] = ()
    """Further fields of the body."""
    path: str = ""
    """Set for the ID generators, whose calls are sent alone."""
