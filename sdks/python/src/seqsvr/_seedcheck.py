"""Notices that the seeds name another cluster.

Calls do not show such a change, because they go to discovered nodes, or use connections from before the change.
"""

import asyncio
import itertools
import math
from collections import Counter
from functools import partial

from ._clock import monotonic
from ._config import log
from ._nodes import Node
from ._router import Router
from ._tasks import spawn
from ._transport import Transport

CHECK_EVERY = 5.0
SUSPECT_EVERY = 1.0  # once the client has a sign of another cluster
# One address may lead to two clusters, so a seed's vote for another needs this many equal answers in a row.
ANSWERS_PER_VOTE = 10
FAILURES_BEFORE_WARNING = 3  # fewer failed checks of a seed in a row may be due to a restart


class SeedCheck:
    """Holds the votes of the seeds. A minority for another cluster has more likely reused their addresses."""

    def __init__(self, transport: Transport, router: Router) -> None:
        self._transport = transport
        self._nodes = transport.nodes
        self._router = router
        self._turns = itertools.cycle(self._nodes.seeds)
        self._asking: set[asyncio.Task[None]] = set()
        self._failures = dict.fromkeys(self._nodes.seeds, 0)
        """How many checks of each seed have failed in a row."""
        self._due = monotonic() + CHECK_EVERY
        self._suspect_due = -math.inf

    def start_if_due(self) -> None:
        """Asks the next seed, and the others only if that one names another cluster."""
        now = monotonic()
        if now >= self._due and not self._asking and self._nodes.cluster_id:
            self._due = now + CHECK_EVERY
            self._ask(next(self._turns), Counter(), first=True)

    def suspect(self) -> None:
        """Asks all seeds."""
        now = monotonic()
        if now >= self._suspect_due and not self._asking:
            self._suspect_due = now + SUSPECT_EVERY
            votes: Counter[str] = Counter()
            for seed in self._nodes.seeds:
                self._ask(seed, votes, first=False)

    def close(self) -> None:
        for task in self._asking:
            task.cancel()

    def _ask(self, seed: Node, votes: Counter[str], first: bool) -> None:
        if not self._router.closed:
            task = spawn(self._router.loop, partial(self._take_vote, seed, votes, first))
            self._asking.add(task)
            task.add_done_callback(self._asking.discard)

    async def _take_vote(self, seed: Node, votes: Counter[str], first: bool) -> None:
        try:
            cluster_id = await self._vote_of(seed)
            self._failures[seed] = 0
        except (OSError, ValueError) as error:  # Calls may bypass the seed, so only a warning shows this.
            self._failures[seed] += 1
            if self._failures[seed] == FAILURES_BEFORE_WARNING:
                problem = f"{FAILURES_BEFORE_WARNING} checks of the seed {seed.endpoint} have failed in a row"
                log.warning("%s, so the client may not notice a move to another cluster: %s", problem, error)
            return
        if not cluster_id:
            return
        votes[cluster_id] += 1
        foreign = cluster_id != self._nodes.cluster_id
        if 2 * votes[cluster_id] > len(self._nodes.seeds):
            self._nodes.other_cluster = cluster_id if foreign else ""
        elif first and foreign:
            for other in self._nodes.seeds:
                if other is not seed:
                    self._ask(other, votes, first=False)

    async def _vote_of(self, seed: Node) -> str:
        """Returns the ID of the cluster that a seed steadily names, or an empty string. For the own one, one answer is enough."""
        answers = set()
        for _ in range(ANSWERS_PER_VOTE):
            cluster_id = await self._transport.cluster_of(seed)
            if cluster_id == self._nodes.cluster_id:
                return cluster_id
            answers.add(cluster_id)
        return answers.pop() if len(answers) == 1 else ""
