"""The event loop on which the blocking clients of a process send their requests."""

import asyncio
import os
import selectors
from collections.abc import Coroutine

from ._clock import monotonic
from ._config import log
from ._errors import UnavailableError
from ._tasks import is_current
from ._threads import new_signal, start_thread, unpatched


class _Loop(asyncio.SelectorEventLoop):
    def time(self) -> float:
        return monotonic()


class _Background:
    """The loop of one process.

    A forked child is recognized by its process ID, because servers such as uWSGI skip Python's fork hooks.
    """

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.children: dict[int, _Background] = {}
        self._lock = unpatched("_thread", "allocate_lock")()
        self._loop: asyncio.AbstractEventLoop | None = None

    def loop(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                started = _Loop(_selector())
                start_thread("seqsvr", lambda: _serve(started))
                self._loop = started
            return self._loop


def _selector() -> selectors.BaseSelector:
    """Unlike epoll, poll has no kernel state that a forked child would share."""
    if not hasattr(selectors, "PollSelector"):
        return selectors.SelectSelector()

    class NativePollSelector(selectors.PollSelector):
        _selector_cls = unpatched("select", "poll")  # gevent's would belong to the thread that creates it

    return NativePollSelector()


def _serve(served: asyncio.AbstractEventLoop) -> None:
    while True:
        try:
            served.run_forever()
        except SystemExit, KeyboardInterrupt:  # the only exceptions that a task passes on to its loop
            log.exception("restarting the background loop")


# A forked child keeps its ancestors' loops referenced, because collecting them would run the cleanup code of their calls.
_first = _Background()


def loop() -> asyncio.AbstractEventLoop:
    """Returns this process's loop, for a caller that is about to wait for it."""
    background, pid = _first, os.getpid()
    while background.children or background.pid != pid:
        # Unlike a lock, setdefault cannot be caught in the middle by a fork.
        background = next(iter(background.children.values()), None) or background.children.setdefault(pid, _Background())
    current = background.loop()
    if is_current(current):
        raise RuntimeError("a token function must not call a blocking client")
    return current


def run[T](work: Coroutine[object, None, T], seconds: float) -> T:
    """Runs a coroutine in the background, and waits for it for a limited time."""
    try:
        current = loop()
    except BaseException:
        work.close()
        raise
    finished = new_signal()
    tasks: list[asyncio.Task[T]] = []

    def start() -> None:
        tasks.append(current.create_task(work))
        tasks[0].add_done_callback(lambda _: finished.set())

    current.call_soon_threadsafe(start)
    try:
        if not finished.wait(seconds):
            raise UnavailableError("unavailable", "the client's background thread does not respond: check that no token function blocks")
    except BaseException:  # also an interruption, such as KeyboardInterrupt
        current.call_soon_threadsafe(lambda: tasks[0].cancel())
        raise
    return tasks[0].result()
