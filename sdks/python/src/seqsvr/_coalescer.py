"""Merges concurrent calls into requests, and retries them until their calls end.

An entry waits in the line of its key. A line is in exactly one state: ready in a queue, held by a
request, or pausing before a retry. So a key keeps its order: only an overdue request can still be
under way, and each later one starts with the same entries. A line follows a new route only between requests.
"""

import asyncio
import random
from collections import deque
from collections.abc import Hashable
from functools import partial

from ._attempt import LONG_BACKOFF_MAX, LONG_BACKOFF_MIN, Attempt, Job
from ._backend import Entry
from ._clock import monotonic
from ._errors import closed
from ._nodes import backoff
from ._router import Route, Router
from ._transport import Transport
from ._window import LARGE_CALL
from ._wire import Lane

REQUESTS_MAX = 2  # in flight for each queue
KEYS_MAX = 1000
BYTES_MAX = 200_000  # nodes accept 256 KiB
_QueueName = tuple[Lane, Route, bool, bool, bool]


class _Line:
    __slots__ = ("jobs", "name")

    def __init__(self, name: Hashable, job: Job) -> None:
        self.name = name
        self.jobs = [job]


class _Queue:
    """The lines whose first entries can share a request."""

    def __init__(self, name: _QueueName) -> None:
        self.name = name
        self.lane, self.route, _, self.detour, _ = name
        self.ready: deque[_Line] = deque()
        self.requests = 0
        self.starting = False

    def take(self) -> tuple[list[_Line], list[Job]]:
        """Removes lines, and returns them with as many of their first jobs as fit in a request."""
        lines: list[_Line] = []
        batch: list[Job] = []
        size = 0
        while self.ready:
            lines.append(self.ready.popleft())
            taken_before = len(batch)
            for job in lines[-1].jobs:
                entry = job.entry
                if not entry.sendable:
                    continue
                if job.lane != self.lane:
                    break
                size += 6 * (len(entry.key) + len(entry.request_id)) + 30  # as if every character were escaped
                if batch and (size > BYTES_MAX or len(batch) == KEYS_MAX or self.lane.path):
                    if len(batch) == taken_before:
                        self.ready.appendleft(lines.pop())
                    return lines, batch
                batch.append(job)
        return lines, batch


class Coalescer:
    """Sends a call at once if its queue has room for a request, and otherwise with the next one.

    Retries and large calls have queues of their own, so that they do not hold up the other keys.
    """

    def __init__(self, transport: Transport, router: Router) -> None:
        self._router = router
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._lines: dict[Hashable, _Line] = {}
        self._queues: dict[_QueueName, _Queue] = {}
        self._refused: list[Entry] = []
        """The entries that have left their lines, and only wait for an overdue attempt."""

    def submit(self, lane: Lane, entry: Entry) -> None:
        # A key's writes share a line, and reads do not wait for them. ID calls share nothing.
        name = entry if lane.path else ("alloc" if lane.operation == "advance" else lane.operation, lane.space, entry.key)
        line, job = self._lines.get(name), Job(lane, entry)
        if line:
            line.jobs.append(job)
            if line.jobs[0].set_down:  # The line is backing off, and the call's other keys must not wait for it.
                entry.permit.set_down(entry, line.jobs[0].set_down)
        else:
            line = self._lines[name] = _Line(name, job)
            self._enqueue(line)

    def close(self) -> None:
        for entry in [job.entry for line in self._lines.values() for job in line.jobs] + self._refused:
            if not entry.done:
                entry.fail(closed())

    def _requeue(self, line: _Line) -> None:
        """Drops the finished jobs at the front of a line, which may be very long. It forgets an empty line."""
        finished = 0
        for job in line.jobs:
            if job.entry.sendable:
                break
            finished += 1
            if job.entry.refusal:
                self._refused.append(job.entry)
        del line.jobs[:finished]
        if line.jobs:
            self._enqueue(line)
        else:
            del self._lines[line.name]

    def _enqueue(self, line: _Line) -> None:
        """Puts a line into the queue of its first job."""
        head = line.jobs[0]
        route = head.entry.route
        if head.entry.permit.generation != self._router.generation:
            (route,) = self._router.lookup(head.lane, [head.entry.key])
        large = head.failures == 0 and len(head.entry.permit.routes) > LARGE_CALL
        name = head.lane, route, head.failures > 0, head.detour, large
        queue = self._queues.get(name)
        if queue is None:
            queue = self._queues[name] = _Queue(name)
        queue.ready.append(line)
        self._schedule(queue)

    def _schedule(self, queue: _Queue) -> None:
        if queue.ready and not queue.starting and queue.requests < REQUESTS_MAX:
            queue.requests += 1
            queue.starting = True
            self._loop.call_soon(self._send, queue)  # the callers that are ready to run join this request
        elif queue.requests == 0:
            del self._queues[queue.name]

    def _send(self, queue: _Queue) -> None:
        queue.starting = False
        _, state, choice, node, _ = queue.route
        if not (node and node.reachable) or queue.detour or state.down:
            node = choice.pick(monotonic(), state.down) if choice else self._transport.nodes.current
        lines, batch = queue.take()
        self._schedule(queue)
        if not batch:
            self._release(queue, lines, [])
            return
        full = len(batch) == KEYS_MAX or bool(queue.ready)
        Attempt(self._transport, queue.route, node, batch, full, partial(self._release, queue, lines)).start()

    def _release(self, queue: _Queue, lines: list[_Line], failed: list[Job]) -> None:
        retried = {job for job in failed if job.entry.sendable} if failed else set()
        pausing, pausing_long = [], []
        self._refused = [entry for entry in self._refused if not entry.done]
        for line in lines:
            if not retried or retried.isdisjoint(line.jobs):
                self._requeue(line)
            elif next(job.long_backoff for job in line.jobs if job in retried):
                pausing_long.append(line)
            else:
                pausing.append(line)
        # The lines share a timer, so that the keys of a call are retried together.
        if pausing:
            self._loop.call_later(backoff(min(job.failures for job in retried if not job.long_backoff)), self._resume, pausing)
        if pausing_long:
            self._loop.call_later(random.uniform(LONG_BACKOFF_MIN, LONG_BACKOFF_MAX), self._resume, pausing_long)
        queue.requests -= 1
        self._schedule(queue)

    def _resume(self, lines: list[_Line]) -> None:
        for line in lines:
            self._requeue(line)
