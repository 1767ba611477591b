"""Fetches routes and checks their addresses in the background."""

import asyncio
import contextlib
import math
from functools import partial

from ._clock import monotonic
from ._errors import SeqsvrError
from ._nodes import Node
from ._request import BACKGROUND_TIMEOUT, BACKGROUND_WAITS, Request, RetryableError, background_request
from ._router import Router
from ._tasks import Work, spawn
from ._transport import Transport
from ._wire import Json

START_DELAY = 0.02  # a program that ends after one call need not wait for discovery
PAUSE_MIN = 0.5  # between two fetches, or two checks of a node; the retry budget refills at this rate
POLL_PAUSE_MAX = 30.0
CHECK_PAUSE_MAX = 2.0
CHECK_PATH = "/v1/ids/segment/1"  # every user may parse an ID, so this shows that the node accepts the credentials

_FAILURES = (RetryableError, SeqsvrError)


class Discovery:
    """Only the reply or failure of a call's or a watch's request sets it going. So an idle client sends nothing."""

    def __init__(self, transport: Transport, router: Router) -> None:
        self._transport = transport
        self._router = router
        self._map_version = 0
        self._table: Json = {}
        self._sets: dict[str, Json] = {}
        self._nodes: dict[str, Node] = {}
        self._nodes_of_sets: list[list[Node]] = []
        self._installed = False
        self._up_to_date: list[str] = []
        """The latest announcement that agreed with the table. Nearly every reply repeats it."""
        self._fetch_at = 0.0
        self._poll_at = 0.0
        self._polls = 0
        """The fetches since a table last brought what a reply had announced."""
        self._tasks: set[asyncio.Task[None]] = set()

    def heard(self, request: Request, silent: bool) -> None:
        """Learns from a request. If it was `silent`, the client may soon need every address."""
        now = monotonic()
        self._check_nodes(now, silent)
        if len(request.routes) < 3 or now < self._fetch_at:
            return
        lag = 0 if request.routes == self._up_to_date else self._lag(request.routes)
        if lag == 0:
            self._up_to_date = request.routes
        wants_poll = now >= self._poll_at and not request.congested and (lag < 0 or self._lacks_set())
        if lag > 0 or (wants_poll and self._router.state_of(request.routes[1]).budget.spend_spare(now)):
            self._fetch_at = now + POLL_PAUSE_MAX  # in case the application cancels the task
            self._spawn(partial(self._fetch, request, lag > 0))

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()

    def _spawn(self, work: Work) -> None:
        if self._router.closed:
            return
        task = spawn(self._router.loop, work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _lag(self, announced: list[str]) -> int:
        """Positive if a node has newer routes. Negative if it has older ones, as after a restore."""
        map_version, name, set_version = announced[:3]
        if not (map_version.isdecimal() and set_version.isdecimal()):
            return 0
        known: int = self._sets[name]["version"] if name in self._sets else 0
        lags = int(map_version) - self._map_version, int(set_version) - known
        return max(lags) or min(lags)

    def _lacks_set(self) -> bool:
        """A Set without a reachable node may have new addresses, which no reply would announce."""
        return self._installed and not all(any(node.reachable for node in nodes) for nodes in self._nodes_of_sets)

    async def _fetch(self, cause: Request, newer: bool) -> None:
        await asyncio.sleep(START_DELAY)  # A timer could start the task after asyncio.run has cancelled the others.
        with contextlib.suppress(*_FAILURES, LookupError, TypeError, ValueError):  # nodes forward the calls meanwhile
            self._adopt(await self._transport.call(background_request(cause.node, "/v1/routes", pooled=True)), cause.routes[1])
        now = monotonic()
        # A table that is not in use, as behind a load balancer, need not be fresh.
        useful = self._installed and self._lag(cause.routes) <= 0
        self._polls = 0 if newer and useful else self._polls + 1
        self._poll_at = now + _pause(self._polls, POLL_PAUSE_MAX)
        self._fetch_at = now + PAUSE_MIN if useful else self._poll_at
        self._check_nodes(now, urgent=False)

    def _choose(self, fetched: Json, senders_set: str) -> Json:
        """A node that is cut off from another Set has old routes for it, or none.

        They replace newer ones only if those lead nowhere, as after a restore at new addresses.
        """
        known = self._sets.get(fetched["name"], fetched)
        if fetched["version"] >= known["version"]:
            return fetched
        reaches_known = any(self._nodes[address].reachable for address in known["nodes"] if address in self._nodes)
        return known if fetched["version"] == 0 or (fetched["name"] != senders_set and reaches_known) else fetched

    def _adopt(self, table: Json, senders_set: str) -> None:
        sets = {s["name"]: self._choose(s, senders_set) for s in table["sets"]}
        self._nodes = self._transport.nodes.discover([address for s in sets.values() for address in s["nodes"]])
        self._map_version, self._sets, self._up_to_date = int(table["map_version"]), sets, []
        self._nodes_of_sets = [[self._nodes[address] for address in s["nodes"] if address in self._nodes] for s in sets.values()]
        self._table = table | {"sets": list(sets.values())}
        self._install()

    def _install(self) -> None:
        """Until some node is reachable, routes would only split the batches that go to a proxy."""
        if self._installed or any(node.reachable for node in self._nodes.values()):
            self._router.install(self._table, self._transport.nodes, self._nodes)
            self._transport.pool.retire(seed for seed in self._transport.nodes.seeds if seed not in self._nodes.values())
            self._installed = True

    def _check_nodes(self, now: float, urgent: bool) -> None:
        """For an address that has never answered, the pause doubles without limit."""
        for node in self._nodes.values():
            if node.reachable:
                if not self._installed:  # Any event loop's check may have reached it.
                    self._install()
            elif now - node.checked_at >= _pause(node.failed_checks, CHECK_PAUSE_MAX if urgent or node.ever_reached else math.inf):
                node.checked_at = now + BACKGROUND_WAITS * BACKGROUND_TIMEOUT  # not a flag, which would stay set in a forked child
                self._spawn(partial(self._check, node))

    async def _check(self, node: Node) -> None:
        try:
            await self._transport.call(background_request(node, CHECK_PATH, pooled=False))  # Most clients never call most nodes.
        except _FAILURES as error:
            node.failed_checks += 1
            node.check_error = str(error).removeprefix(node.url + ": ")
            self._explain()
        else:
            node.reachable, node.ever_reached, node.failed_checks = True, True, 0
            if not self._installed:
                self._install()
        node.checked_at = monotonic()

    def _explain(self) -> None:
        nodes = list(self._nodes.values())
        if nodes and not self._installed and all(node.failed_checks for node in nodes):
            self._transport.nodes.explain(
                f"no discovered address has passed its check, such as {nodes[0].address} ({nodes[0].check_error}); "
                "make the nodes' advertised addresses reachable, or set discovery=False or SEQ_DISCOVERY=off"
            )


def _pause(failures: int, longest: float) -> float:
    return min(PAUSE_MIN * (1 << min(failures, 32)), longest)
