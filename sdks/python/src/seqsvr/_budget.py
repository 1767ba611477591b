"""Limits the requests that the client adds because the cluster is slow or busy."""

import math

RESERVE = 20
PER_SECOND = 2
PER_REPLY = 0.1
CONGESTED_FOR = 1.0  # how long a node's report of congestion holds


class Budget:
    """Pays for second attempts, prompt retries and route polls.

    Its reserve covers a failover. While a node reports congestion, it pays only for a second attempt after a
    silence that congestion cannot explain.
    """

    def __init__(self) -> None:
        self._spent = 0.0
        self._refilled = -math.inf
        self._congested = -math.inf

    def freeze(self, now: float) -> None:
        self._congested = now

    def frozen(self, now: float) -> bool:
        return now - self._congested < CONGESTED_FOR

    def earn(self) -> None:
        """Records an answered request."""
        self._spent = max(self._spent - PER_REPLY, 0)

    def spend(self, now: float, even_if_frozen: bool = False) -> bool:
        """Reports whether one more request may be sent, and if so counts it."""
        self._refill(now)
        if self._spent + 1 > RESERVE or (self.frozen(now) and not even_if_frozen):
            return False
        self._spent += 1
        return True

    def spend_spare(self, now: float) -> bool:
        """Like `spend`, but leaves half of the reserve to second attempts, which a failover needs."""
        self._refill(now)
        return self._spent + 1 <= RESERVE / 2 and self.spend(now)

    def _refill(self, now: float) -> None:
        self._spent = max(self._spent - (now - self._refilled) * PER_SECOND, 0)
        self._refilled = now
