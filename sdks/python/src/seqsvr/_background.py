"""The event loop on which the blocking clients of a process run."""

import asyncio
import os
import selectors
import threading
from collections.abc import Coroutine
from typing import TypeVar

T = TypeVar("T")


class _Background:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None

    def run(self, call: Coroutine[object, None, T]) -> T:
        if threading.current_thread() is self._thread:
            call.close()
            raise RuntimeError("a hook or token function must not call a blocking client")
        future = asyncio.run_coroutine_threadsafe(call, self._loop or self._start())
        try:
            return future.result()
        finally:
            future.cancel()  # has an effect only after an interruption, such as KeyboardInterrupt

    def _start(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                # Unlike epoll, poll has no kernel state that a forked child would share.
                selector = selectors.PollSelector() if hasattr(selectors, "PollSelector") else selectors.SelectSelector()
                loop = asyncio.SelectorEventLoop(selector)
                self._thread = threading.Thread(target=loop.run_forever, name="seqsvr", daemon=True)
                self._thread.start()
                self._loop = loop
            return self._loop


# The last element belongs to this process. A forked child has no thread for the others. It keeps
# them referenced, because collecting them would run the cleanup code of the parent's calls.
_backgrounds = [_Background()]

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _backgrounds.append(_Background()))


def run(call: Coroutine[object, None, T]) -> T:
    """Runs a coroutine in the background, with the caller's context variables, and waits for it."""
    return _backgrounds[-1].run(call)
