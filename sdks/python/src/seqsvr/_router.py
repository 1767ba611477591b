"""Holds the route table, and the state of each Set."""

import asyncio
from collections.abc import Sequence
from typing import NamedTuple
from weakref import WeakSet

from ._arguments import Key, routing_text
from ._choice import Choice
from ._deadlines import Deadlines
from ._nodes import Node, Nodes
from ._order import Order
from ._routetable import RouteTable
from ._setstate import SetState
from ._wire import Json, Lane


class Route(NamedTuple):
    """Where keys are sent. Keys can share a request if their routes are equal."""

    set: str
    state: SetState
    choice: Choice | None
    """None for keys that go to the seeds."""
    owner: Node | None
    exact: bool
    """Whether the route table says that the space is exact."""


class Router:
    """Belongs to one event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.order = Order()
        self.deadlines = Deadlines(loop)
        self.closed = False
        self.seeds = Route("", SetState(loop), None, None, False)
        """The route of ID calls, and of keys that are not in the table."""
        self.generation = 0
        """Grows whenever earlier lookups become stale."""
        self._table: RouteTable[tuple[Route]] | None = None
        """Each route is in a tuple of its own, which all calls with one key share."""
        self._no_route = (self.seeds,)
        self._sets: dict[str, tuple[SetState, Choice]] = {}
        self._states = WeakSet([self.seeds.state])  # calls may still wait for a Set that has left the table

    def lookup(self, lane: Lane, keys: Sequence[Key]) -> Sequence[Route]:
        table = self._table
        if table is None or lane.path:
            return self._no_route * len(keys)
        if route := table.uniform.get(lane.space):
            return route * len(keys)
        if len(keys) == 1:
            return table.lookup(lane.space, routing_text(keys[0])) or self._no_route
        return [(table.lookup(lane.space, routing_text(key)) or self._no_route)[0] for key in keys]

    def state_of(self, name: str) -> SetState:
        return self._sets[name][0] if name in self._sets else self.seeds.state

    def install(self, table: Json, all_nodes: Nodes, nodes: dict[str, Node]) -> None:
        sets = {}
        for set_ in table["sets"]:
            # What the client has learned through the seeds holds for a cluster's only Set.
            fresh = self.seeds.state if len(table["sets"]) == 1 else SetState(self.loop)
            state, choice = sets[set_["name"]] = self._sets.get(set_["name"]) or (fresh, Choice(all_nodes))
            choice.set_nodes([nodes[address] for address in set_["nodes"] if address in nodes])
            self._states.add(state)
        self._table = RouteTable(table, lambda name, owner, exact: (Route(name, *sets[name], nodes.get(owner), exact),))
        self._sets = sets
        self.generation += 1

    def close(self) -> None:
        self.closed = True
        for state in list(self._states):
            state.close()
