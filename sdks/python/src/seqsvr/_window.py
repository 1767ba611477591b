"""How many keys may be in flight. The rules and constants are those of internal/admission.

The resting size is added, because over HTTP a node abandons a commit at the request's timeout.
"""

import math
from dataclasses import dataclass
from typing import NamedTuple

LEAST = 8
INITIAL = 1024
RESTING = 256  # the room that is kept unused while answers are quick; a surge fills that of all clients at once
MOST = 65_536
TARGET = 0.15  # a delay that never counts as queueing
ROUND_MIN = 0.025  # the shortest time over which delays are averaged
TRIAL_ROUNDS = 4  # how often the window shrinks before it concludes that the delay is not of its making
FORGET_AFTER = 10.0  # the idle time after which the window starts afresh


class Answer(NamedTuple):
    """Reports that at least one key has been served."""

    sent: float
    keys: int
    congested: bool
    """Whether the node has said that work is queueing."""


class _Trial(NamedTuple):
    """A run of slow rounds, with the limit before the first and the shortest delay since."""

    rounds: int
    limit: int
    delay: float


@dataclass(slots=True)
class _Round:
    began: float
    filled: float = -math.inf
    """When a call first had to wait for room. Only later calls meet the whole window ahead of them."""
    congested: bool = False
    peak: int = 0
    """The most keys that were in flight."""
    total: float = 0.0
    """The sum of the delays of all keys."""
    keys: int = 0

    @property
    def full(self) -> bool:
        return self.filled > -math.inf


class Window:
    """Grows while a round's mean delay is below the target, and shrinks while it is above.

    A smaller window does not help against a slow disk or network. So unless a node reports congestion,
    shrinking is a trial: if the delay outlasts it, the window returns to its size, and accepts that delay.
    """

    def __init__(self) -> None:
        self.limit = INITIAL
        self._base = 0.0
        """The part of the delay that is known not to be queueing."""
        self._trial: _Trial | None = None
        self._round = _Round(-math.inf)
        self._shrunk = -math.inf
        """When the limit last fell. Work that began earlier says nothing about the new limit."""

    def note_full(self, now: float) -> None:
        """Records that a call is waiting for room."""
        if not self._round.full:
            self._round.filled = now

    def answered(self, now: float, answer: Answer, in_flight: int) -> None:
        if answer.sent < self._shrunk:
            return
        if answer.sent - self._round.began > FORGET_AFTER:
            self.limit, self._trial = INITIAL, None
            self._round = _Round(answer.sent, self._round.filled)
        current = self._round
        current.total += (now - answer.sent) * answer.keys
        current.keys += answer.keys
        current.peak = max(current.peak, in_flight)
        current.congested |= answer.congested
        if answer.sent < current.began or answer.sent <= current.filled or now - current.began < ROUND_MIN:
            return
        self._adapt(now, max(current.total / current.keys, 1e-9))
        self._round = _Round(now)

    def refused(self, now: float, sent: float, in_flight: int) -> None:
        """Records that a node was too busy for keys that were sent at the given time."""
        if sent < self._shrunk:
            return
        self._shrink(now, in_flight, 0.5)
        self._trial, self._round = None, _Round(now)

    def _adapt(self, now: float, delay: float) -> None:
        self._base = min(self._base, delay)
        if not self._round.full and not self._round.congested and self._base < delay / 2:
            self._base += (delay / 2 - self._base) / 8  # The target comes to lie above the delay of calm times.
        # If the delay is all queueing, this factor takes it to the target. A commit may wait for the one before it.
        factor = (TARGET + 2 * self._base) / delay
        trial, self._trial = self._trial, None
        if factor >= 1:
            self._grow(factor, delay)
        elif self._round.congested:
            self._base *= 0.75  # It may stem from a trial that the load of others has misled.
            self._shrink(now, self._round.peak, factor)
        elif self.limit < INITIAL and now - self._shrunk > FORGET_AFTER:
            self.limit = INITIAL  # It was only resting, and a slow disk or network needs the room.
        elif trial and trial.rounds == TRIAL_ROUNDS:
            self.limit, self._base = trial.limit, min(trial.delay, delay)
        elif trial:
            self._trial = _Trial(trial.rounds + 1, trial.limit, min(trial.delay, delay))
            self._shrink(now, self.limit, 0.5)
        elif self._round.full:
            self._trial = _Trial(1, self.limit, delay)
            self._shrink(now, self.limit, factor)

    def _grow(self, factor: float, delay: float) -> None:
        """Room that is not used is not proven, so such a window returns to its initial or resting size."""
        grown = int(self.limit * min(math.sqrt(factor), 2)) + 1
        if self._round.full:
            self.limit = min(grown, MOST)
        elif self.limit > max(INITIAL, 2 * self._round.peak):
            self.limit = max(self.limit - self.limit // 16, INITIAL)
        elif self.limit <= INITIAL:
            for_bursts = round(2 * INITIAL * delay / TARGET)  # A burst needs more room at a longer delay.
            needed = max(RESTING, for_bursts, 2 * self._round.peak)
            self.limit = min(self.limit if self._round.congested else grown, needed, INITIAL)

    def _shrink(self, now: float, used: int, factor: float) -> None:
        """Sets the limit to a part of the room that was in use."""
        part = min(max(factor, 0.5), 0.9)
        self.limit = max(int(min(self.limit, used) * part), LEAST)
        self._shrunk = now
