"""Chooses the node for those keys of one Set that do not go to an owner."""

import math
import random
from weakref import WeakKeyDictionary

from ._nodes import AVOID_SILENT, Node, Nodes

OWN_NODES_FOR = 3.0  # how long only a Set's own nodes are tried; longer than an election


class Choice:
    """Each Set remembers its own failures, so a node that forwards in vain to a lost Set keeps the others' keys."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._own: list[Node] = []
        self._current: Node | None = None
        self._failed_last: Node | None = None
        self._failing_since = math.inf
        self._avoid_until: WeakKeyDictionary[Node, float] = WeakKeyDictionary()

    def set_nodes(self, nodes: list[Node]) -> None:
        """A random order spreads the clients."""
        self._own = random.SystemRandom().sample(nodes, len(nodes))

    def owns(self, node: Node) -> bool:
        return node in self._own

    def pick(self, now: float, down: bool) -> Node:
        """While the Set is `down`, the node that said so keeps its keys: it answers at once, and probes the Set."""
        current = self._current
        if current and current.reachable and (down or current in self._own):
            return current
        candidates = [node for node in self._own if node.reachable]
        if not candidates or now - self._failing_since >= OWN_NODES_FOR:
            fallbacks = self._nodes.fallbacks()
            if candidates:  # All of the Set's addresses may be stale, and trying each would outlast the call.
                candidates = [node for node in fallbacks if node.seed] + candidates
            if current and current.reachable:
                candidates.append(current)
            candidates += fallbacks
        best = self._current = min(candidates, key=lambda node: self._rank(now, node))
        if self._failed_last and best not in (current, self._failed_last):
            best.proven = False
        return best

    def served(self, now: float, preferred: str) -> None:
        """Records a reply that has served a key, and the address that it recommends."""
        self._failing_since, self._failed_last = math.inf, None
        for node in self._own:
            if node.address == preferred and node is not self._current and self._rank(now, node) == (False, False, now):
                self._current = node

    def avoid(self, now: float, node: Node, seconds: float) -> None:
        self._avoid_until[node] = now + seconds
        self._failing_since, self._failed_last = min(self._failing_since, now), node
        if node is self._current:
            self._current = None
        if node in self._own:
            if seconds == AVOID_SILENT:
                node.reachable = False
            self._nodes.avoid(node, seconds)  # Watches and ID calls need not find out for themselves.

    def return_to(self, node: Node) -> None:
        node.reachable = True
        self._current = node

    def _rank(self, now: float, node: Node) -> tuple[bool, bool, float]:
        """The node that failed last comes late, or one that is cut off but answers could keep the Set."""
        return not node.reachable, node is self._failed_last, max(self._avoid_until.get(node, 0), now)
