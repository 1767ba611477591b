"""Generated request IDs."""

import itertools
import os
import uuid

RUN_LENGTH = 0x10000


class _Run:
    """IDs that differ only in their last four digits."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.prefix = "e55e951d-007a-8" + str(uuid.uuid4())[15:-4]
        self.counts = itertools.count()


_run = _Run()


def new_request_id() -> str:
    """Returns a UUID that no other thread or forked child gets.

    The stores keep IDs with this prefix apart, so that they never push out the application's own.
    Version 8 promises that the last four digits count up. The stores can then tell that they may
    have evicted an ID, and refuse it instead of allocating again.
    """
    global _run
    while True:
        run = _run
        count = next(run.counts)
        if count < RUN_LENGTH and run.pid == os.getpid():
            return f"{run.prefix}{count:04x}"
        _run = _Run()
