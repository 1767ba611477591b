"""Limits the requests that the client adds because the cluster is slow or busy."""

import math

from ._limit import CONGESTED_FOR

RESERVE = 20
PER_SECOND = 2
PER_REPLY = 0.1


class Budget:
    """Pays for second attempts, prompt retries and route polls.

    Its reserve covers a failover. While a node reports congestion, it pays for none.
    """

    def __init__(self) -> None:
        self._spent = 0.0
        self._refilled = -math.inf
        self._congested = -math.inf

    def freeze(self, now: float) -> None:
        self._congested = now

    def thaw(self) -> None:
        self._congested = -math.inf

    def earn(self) -> None:
        """Records an answered request."""
        self._spent = max(self._spent - PER_REPLY, 0)

    def spend(self, now: float) -> bool:
        """Reports whether one more request may be sent, and if so counts it."""
        return self._spend_up_to(RESERVE, now)

    def spend_spare(self, now: float) -> bool:
        """Like `spend`, but leaves half of the reserve to second attempts, which a failover needs."""
        return self._spend_up_to(RESERVE / 2, now)

    def _spend_up_to(self, limit: float, now: float) -> bool:
        self._spent = max(self._spent - (now - self._refilled) * PER_SECOND, 0)
        self._refilled = now
        if self._spent + 1 > limit or now - self._congested < CONGESTED_FOR:
            return False
        self._spent += 1
        return True
