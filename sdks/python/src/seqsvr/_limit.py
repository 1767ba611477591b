"""Decides how many keys may be in flight to a Set. sdks/DESIGN.md gives the reasons for the constants."""

import math
from dataclasses import dataclass
from typing import NamedTuple

LEAST = 8
INITIAL = 1024
CEILING = 32_768
ROUND_MIN = 0.025
LAG_MAX = 0.02
SILENT_AFTER = 0.5
TARGET_DELAY = 0.15
CONGESTED_FOR = 1.0  # how long evidence of congestion lasts


class Answer(NamedTuple):
    """Describes a reply."""

    sent: float
    """When the request was written."""
    keys: int
    """How many keys the reply has served. It may be 0."""
    congested: bool
    """Whether the node has reported congestion."""
    full: bool
    """Whether the request had no room for more keys."""


@dataclass(slots=True)
class _Round:
    """A period over which the rate of answers is measured."""

    busy: float = 0
    """The time during which the answered requests were in flight. It leaves out idle time."""
    keys: int = 0
    peak: int = 0
    """The most keys that were in flight."""
    shortest: float = math.inf
    """The shortest delay of a request."""


class Limit:
    """Without evidence of congestion, the limit grows whenever a call would have to wait.

    With evidence, it is the number of keys that the Set answers in the target delay.
    """

    def __init__(self) -> None:
        self.keys = INITIAL
        self.missed = -math.inf
        """When a call last ran out of time."""
        self._reported = -math.inf
        """When a node last reported congestion or refused a request."""
        self._unrevoked = False
        """Set until a key is served without a report, because a swamped client may get no reply in time."""
        self._saturated = -math.inf
        """When a key was last served although the client could not send calls as fast as they arrived."""
        self._halved = self._last_answer = -math.inf
        self._base = math.inf
        """The part of a request's delay that is not queueing."""
        self._round = _Round()

    def congested(self, now: float) -> bool:
        if now - self._reported < CONGESTED_FOR:
            return True
        return now - self.missed < CONGESTED_FOR and (self._unrevoked or now - self._saturated < CONGESTED_FOR)

    def silent(self, now: float) -> bool:
        """Whether a congested Set has stopped replying. It may be down, and must not hold up the keys of other Sets."""
        return self.congested(now) and now - max(self._reported, self._last_answer) >= SILENT_AFTER

    def review(self, now: float, lag: float, in_flight: int) -> bool:
        """Runs while calls wait, and reports whether the limit could grow.

        A long lag shows that the process is short of CPU. More calls would then only delay the replies that may report a surge.
        """
        if lag > LAG_MAX:
            self._saturated = self._last_answer
        if lag > LAG_MAX or self.congested(now) or self.keys >= CEILING:
            return False
        self.keys = min(max(self.keys, 2 * in_flight, INITIAL), CEILING)
        return True

    def refused(self, now: float, sent: float, in_flight: int) -> None:
        """Records that a node was too busy. A request from before the last halving says nothing about the new limit."""
        self._reported, self._unrevoked = now, True
        if sent > self._halved:
            self.keys, self._halved = max(min(self.keys, in_flight) // 2, LEAST), now

    def answered(self, now: float, answer: Answer, in_flight: int) -> None:
        if answer.congested:
            self._reported, self._unrevoked = now, True
        if answer.keys == 0:
            return
        self._unrevoked = answer.congested
        if answer.full:
            self._saturated = now
        current, delay = self._round, now - answer.sent
        current.shortest = min(current.shortest, delay)
        current.busy += min(delay, now - self._last_answer)
        current.keys += answer.keys
        current.peak = max(current.peak, in_flight)
        self._last_answer = now
        if current.busy >= max(delay, ROUND_MIN):
            self._end_round(now)

    def _end_round(self, now: float) -> None:
        ended, self._round = self._round, _Round()
        self._base = min(self._base, ended.shortest)
        if now - self._reported >= CONGESTED_FOR:
            self._base += (ended.shortest - self._base) / 4
        if not self.congested(now):
            # Room that is not used is given up, so that an old burst does not leave the next surge unbounded.
            self.keys = min(max(2 * ended.peak, INITIAL), CEILING)
            return
        fit = max(int(ended.keys * (TARGET_DELAY + self._base) / ended.busy) + 1, LEAST)
        # A client that stays within the fit is not the cause of the queue, so it keeps some room for a burst.
        self.keys = fit if ended.peak > fit else max(fit, min(self.keys, INITIAL))
