"""Event loops, and the tasks that the application does not wait for."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine

type Work = Callable[[], Coroutine[object, None, None]]


def spawn(loop: asyncio.AbstractEventLoop, work: Work) -> asyncio.Task[None]:
    """Starts a task that logs no error if the application closes the loop without closing the client.

    The work must handle its expected errors itself, because the loop may be closed before a callback could.
    """
    task = loop.create_task(work())
    with contextlib.suppress(AttributeError):
        task._log_destroy_pending = False  # type: ignore[attr-defined]
    return task


def is_current(loop: asyncio.AbstractEventLoop) -> bool:
    """Reports whether the caller runs on the given loop."""
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False
