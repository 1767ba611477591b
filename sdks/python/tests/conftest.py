"""Runs each test that is a coroutine function on an event loop of its own."""

import asyncio
import inspect

import pytest


def pytest_pyfunc_call(pyfuncitem):
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    asyncio.run(pyfuncitem.obj(**{name: pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.obj).parameters}))
    return True


@pytest.fixture(autouse=True)
def _no_settings(monkeypatch):
    for name in ("SEQ_DISCOVERY", "SEQ_CLUSTER_ID"):
        monkeypatch.delenv(name, raising=False)
