"""The shapes of requests and replies, which all layers share."""

from typing import Any, NamedTuple

type Json = dict[str, Any]

ECHOED_KEY_BYTES_MAX = 256  # in its error for a longer key, a node leaves out the middle of the key


class Lane(NamedTuple):
    """What the entries of one request have in common."""

    operation: str
    space: str
    fields: tuple[tuple[str, object], ...] = ()
    """Further fields of the body."""
    path: str = ""
    """Set for the ID generators, whose calls are sent alone."""
