"""Generated request IDs. sdks/DESIGN.md has their format."""

import itertools
import os
import secrets
import time

RUN_LENGTH = 0x10000
RUN_PAUSE_SECONDS = 60


class _Run:
    """IDs that count up, so that the stores can tell whether they may have evicted one."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.digits = f"{secrets.randbits(15):04x}-{secrets.token_hex(1)}"
        self.counts = itertools.count()
        self.used = time.time()  # The monotonic clock may stand still in a snapshot.


_run: _Run | None = None


def new_request_id() -> str:
    """Returns an ID that no other thread, forked child or copy of this process gets.

    A copy that starts from a snapshot has the same run and count, so each ID has a salt from the kernel.
    """
    global _run
    while True:
        run, now = _run, time.time()
        if run and run.pid == os.getpid() and now - run.used <= RUN_PAUSE_SECONDS and (count := next(run.counts)) < RUN_LENGTH:
            run.used = now
            salt = os.urandom(5).hex()
            return f"e55e951d-007a-9{salt[:3]}-{run.digits}{salt[4:]}{count:04x}"
        _run = _Run()


def end_run_of(expired_id: str | None) -> None:
    """Another process may be ahead in that run, so that the stores would refuse the next IDs too."""
    global _run
    if (run := _run) and expired_id and expired_id[19:26] == run.digits:
        _run = None
