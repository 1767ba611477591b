"""Paces the starts of a watch's streams."""

import asyncio
from collections.abc import Callable

TURNS_MAX = 2  # how many large streams of a watch may be starting at once
TURN_TIME = 5.0  # how long a stream may keep its turn, so that keys without an answer stop no others


class Turns:
    """If a million keys were sent at once, the nodes would refuse most, and the rest would time out and begin again."""

    def __init__(self) -> None:
        self._free = asyncio.Semaphore(TURNS_MAX)

    async def take(self) -> Callable[[], None]:
        """Waits for a turn, and returns the function that ends it. It may be called more than once."""
        await self._free.acquire()

        def end() -> None:
            if not timer.cancelled():
                timer.cancel()
                self._free.release()

        timer = asyncio.get_running_loop().call_later(TURN_TIME, end)
        return end
