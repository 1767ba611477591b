"""The idle connections of one event loop."""

import math
from collections.abc import Callable, Iterable

from ._clock import monotonic
from ._connection import Connection
from ._nodes import Node

IDLE_SECONDS = 60.0  # nodes close a connection after two idle minutes


class Pool:
    """Hands out the connection that was used last, so that the spare ones reach their idle limit."""

    def __init__(self) -> None:
        self._idle: dict[Node, list[Connection]] = {}
        self._retired_at: dict[Node, float] = {}

    def take(self, node: Node) -> Connection | None:
        idle = self._idle.get(node)
        while idle:
            connection = idle.pop()
            # After the process was frozen, a call may come before the timer of the idle limit.
            fresh = monotonic() - connection.idle_since < IDLE_SECONDS
            if fresh and connection.error is None:
                return connection
            connection.close()
        return None

    def put(self, node: Node, connection: Connection, late: bool) -> None:
        """Keeps or closes a connection. A `late` one is used last, because the others may lead to a quicker node."""
        if not connection.reusable or connection.opened_at <= self._retired_at.get(node, -math.inf):
            connection.close()
            return
        connection.expire_in(IDLE_SECONDS)
        connection.idle_since = monotonic()
        idle = self._idle.setdefault(node, [])
        idle.insert(0 if late else len(idle), connection)

    def retire(self, nodes: Iterable[Node]) -> None:
        """Closes the present connections to the nodes, each as soon as it is idle."""
        self._retired_at = dict.fromkeys(nodes, monotonic())
        self.close_if(lambda node, _: node in self._retired_at)

    def close_if(self, unwanted: Callable[[Node, Connection], bool]) -> None:
        for node, idle in self._idle.items():
            for connection in idle:
                if unwanted(node, connection):
                    connection.close()
        self._idle = {node: kept for node, idle in self._idle.items() if (kept := [c for c in idle if c.error is None])}
