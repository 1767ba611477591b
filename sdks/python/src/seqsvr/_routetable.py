"""Finds a key's Set and owner in the reply of GET /v1/routes. See sdks/conformance/routes.json for examples."""

from bisect import bisect_right
from collections.abc import Callable
from hashlib import sha256

from ._wire import Json

DENSE_UID_MAX = 2**32 - 1
UID_MAX = 2**64 - 1


def position_of(space: Json, key: str) -> int | None:
    """Returns None for a key that is not of the space's kind."""
    if space["kind"] == "name":
        return int.from_bytes(sha256(f"{space['name']}\0{key}".encode(errors="replace")).digest()[:8], "big")
    if not (key.isascii() and key.isdigit() and len(key) <= 128) or (uid := int(key)) > UID_MAX:
        return None
    if uid <= DENSE_UID_MAX or space["unhashed"]:
        return uid
    x = ((uid ^ (uid >> 30)) * 0xBF58476D1CE4E5B9) & UID_MAX
    x = ((x ^ (x >> 27)) * 0x94D049BB133111EB) & UID_MAX
    return ((x ^ (x >> 31)) & ~1) | (~uid & 1) | (DENSE_UID_MAX + 1)


class RouteTable[R]:
    """`route_to` makes the result of lookups from a Set, an owner, and whether the space is exact.

    The owner is "" if any node of the Set will do.
    """

    def __init__(self, table: Json, route_to: Callable[[str, str, bool], R]) -> None:
        exact: dict[str, list[R]] = {}
        ordinary: dict[str, list[R]] = {}
        for set_ in table["sets"]:
            name, owners = set_["name"], set_["owners"] or [-1]
            by_node = [route_to(name, address, False) for address in [*set_["nodes"], ""]]
            exact[name] = [route_to(name, "", True)]
            ordinary[name] = [by_node[owner] for owner in (owners if len(set(owners)) > 1 else owners[:1])]
        self.uniform: dict[str, R] = {}
        """The spaces that have one route, so that their keys need no hashing."""
        self._spaces: dict[str, tuple[Json, list[int], list[list[R]]]] = {}
        for space in table["spaces"]:
            # A range has the route of each section, or one for all, or none if it has no Set.
            ranges = [(exact if space["exact"] else ordinary).get(r["set"], []) for r in space["ranges"]]
            self._spaces[space["name"]] = space, [int(r["from"]) for r in space["ranges"]], ranges
            if len(ranges) == 1 and len(ranges[0]) == 1:
                self.uniform[space["name"]] = ranges[0][0]

    def lookup(self, space: str, key: str) -> R | None:
        if space not in self._spaces:
            return None
        fields, starts, ranges = self._spaces[space]
        position = position_of(fields, key)
        if position is None:
            return None
        routes = ranges[bisect_right(starts, position) - 1]
        return routes[(position >> 8) % len(routes)] if routes else None
