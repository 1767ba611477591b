"""Tasks that the application does not wait for."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable


def spawn(loop: asyncio.AbstractEventLoop, work: Callable[[], Awaitable[None]]) -> asyncio.Task[None]:
    """Starts a task that prints nothing if the application closes the loop without closing the client.

    The work must handle its expected errors itself, because the loop may be closed before a callback could.
    """

    async def run() -> None:
        await asyncio.sleep(0)
        await work()

    coroutine = run()
    coroutine.send(None)  # The loop may never run again, and Python warns of a coroutine that has not begun.
    task = loop.create_task(coroutine)
    with contextlib.suppress(AttributeError):
        task._log_destroy_pending = False  # type: ignore[attr-defined]
    return task
