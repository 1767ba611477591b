"""Threads and waits that also work after gevent has patched the standard library.

There, a "thread" is a greenlet. An event loop in one would make the whole worker look asynchronous
to Django, and would keep running in a forked child, on the parent's sockets.
"""

import importlib
import sys
import threading
from collections.abc import Callable
from typing import Any, Protocol


def _gevent_monkey() -> Any:
    monkey = sys.modules.get("gevent.monkey")
    return monkey if monkey and (monkey.is_module_patched("threading") or monkey.is_module_patched("socket")) else None


def unpatched(module: str, name: str) -> Any:
    """Returns the standard library's own version of a function."""
    monkey = _gevent_monkey()
    return monkey.get_original(module, name) if monkey else getattr(importlib.import_module(module), name)


def start_thread(name: str, function: Callable[[], None]) -> None:
    """Starts a daemon thread of the operating system, without yielding to other greenlets."""
    if _gevent_monkey():
        unpatched("_thread", "start_new_thread")(function, ())
    else:
        threading.Thread(target=function, name=name, daemon=True).start()


class Signal(Protocol):
    """Lets another thread wake, once, the thread or greenlet that made the signal."""

    def set(self) -> None: ...

    def wait(self, seconds: float) -> bool: ...


class _ThreadSignal:
    def __init__(self) -> None:
        self._unset = threading.Lock()
        self._unset.acquire()

    def set(self) -> None:
        self._unset.release()

    def wait(self, seconds: float) -> bool:
        return self._unset.acquire(timeout=min(seconds, threading.TIMEOUT_MAX))


class _GreenletSignal:
    def __init__(self) -> None:
        self._hub = importlib.import_module("gevent").get_hub()
        self._event = importlib.import_module("gevent.event").Event()

    def set(self) -> None:
        self._hub.loop.run_callback_threadsafe(self._event.set)

    def wait(self, seconds: float) -> bool:
        # Without a timer, a hub that has no other work would report a deadlock.
        return bool(self._event.wait(min(seconds, threading.TIMEOUT_MAX)))


def new_signal() -> Signal:
    return _GreenletSignal() if _gevent_monkey() else _ThreadSignal()
