"""Merges concurrent calls into requests, and retries them until their deadlines."""

import asyncio
import math
import time
from collections import deque

from ._backend import Entry, Lane
from ._errors import RefusedError, SeqsvrError, UnavailableError, closed
from ._nodes import AVOID_ANSWERED, backoff
from ._transport import Attempt, Json, OldNodeError, RetryableError, Transport, describe, refusal, retryable

SENDERS_MAX = 2  # requests in flight for each queue
KEYS_MAX = 1000
BYTES_MAX = 200_000  # nodes accept 256 KiB
SWEEP_PAUSE = 0.02  # the shortest time between two searches for expired entries


class _Queue:
    def __init__(self, lane: Lane, retries: bool) -> None:
        self.lane = lane
        self.retries = retries
        self.waiting: deque[Entry] = deque()
        self.senders = 0
        self.starting = False

    def take(self, old_node: bool) -> list[Entry]:
        """Removes the entries for one request, and drops those whose callers have left."""
        batch: list[Entry] = []
        size = 0
        while self.waiting and len(batch) < KEYS_MAX:
            entry = self.waiting[0]
            if not entry.future.done():
                size += 6 * (len(entry.key) + len(entry.request_id)) + 30  # as if every character were escaped
                if batch and (size > BYTES_MAX or entry.alone or batch[0].alone):
                    break
                if batch and old_node and self.lane.operation == "alloc" and entry.number != batch[0].number:
                    break
                batch.append(entry)
            self.waiting.popleft()
        return batch


def _body(lane: Lane, batch: list[Entry], attempt: Attempt) -> Json | None:
    if lane.path:
        return dict(lane.fields) or None
    body: Json = {"space": lane.space, "keys": [e.key for e in batch], **dict(lane.fields)}
    if not attempt.old:
        # The node gives up before the client does, so that one slow key does not fail the others.
        body.update(partial=True, timeout_ms=min(5000, math.ceil(attempt.timeout * 1000 * 4 / 7)))
    if lane.operation == "diff":
        body["last"] = [e.number for e in batch]
    elif lane.operation == "alloc":
        body["request_ids"] = [e.request_id for e in batch]
        counts = [e.number for e in batch]
        if len(set(counts)) == 1:
            body["n"] = counts[0]
        else:
            body["counts"] = counts
    return body


class Coalescer:
    """Sends a call at once if its queue has a free sender, and otherwise with the next request.

    Retries have queues of their own, so that keys which keep failing do not delay new calls.
    A deadline or a cancellation completes only the caller's future, and never affects a request.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._queues: dict[tuple[Lane, bool], _Queue] = {}
        self._senders: set[asyncio.Task[None]] = set()
        self._pending: set[Entry] = set()
        self._sweeper: asyncio.TimerHandle | None = None
        self._next_sweep = math.inf

    def submit(self, lane: Lane, entry: Entry) -> None:
        self._pending.add(entry)
        if entry.deadline < self._next_sweep:
            self._sweep_at(entry.deadline)
        self._enqueue(lane, entry)

    def close(self) -> None:
        for entry in self._pending:
            entry.fail(closed())
        self._pending.clear()
        if self._sweeper:
            self._sweeper.cancel()
        for sender in self._senders:
            sender.cancel()

    def _sweep_at(self, when: float) -> None:
        """One timer serves all deadlines, because a timer per call would cost as much as the call."""
        if self._sweeper:
            self._sweeper.cancel()
        self._next_sweep = when
        self._sweeper = self._loop.call_later(when - time.monotonic(), self._sweep)

    def _sweep(self) -> None:
        now = time.monotonic()
        for entry in self._pending:
            if entry.deadline <= now:
                entry.fail(UnavailableError("unavailable", f"the timeout has passed: {entry.cause}"))
        self._pending = {entry for entry in self._pending if not entry.future.done()}
        self._next_sweep = math.inf
        if self._pending:
            self._sweep_at(max(now + SWEEP_PAUSE, min(entry.deadline for entry in self._pending)))

    def _enqueue(self, lane: Lane, entry: Entry) -> None:
        retries = entry.failures > 0
        queue = self._queues.get((lane, retries))
        if queue is None:
            queue = self._queues[lane, retries] = _Queue(lane, retries)
        queue.waiting.append(entry)
        if not queue.starting:
            self._add_sender(queue)

    def _add_sender(self, queue: _Queue) -> None:
        """The task starts after the callers that are ready to run, whose entries it then carries."""
        if queue.senders < SENDERS_MAX:
            queue.senders += 1
            queue.starting = True
            sender = self._loop.create_task(self._drain(queue))
            self._senders.add(sender)
            sender.add_done_callback(self._senders.discard)

    async def _drain(self, queue: _Queue) -> None:
        await asyncio.sleep(0)  # a loop with an eager task factory starts the task at once
        queue.starting = False
        try:
            while batch := queue.take(self._transport.nodes.current.old):
                if queue.waiting and not queue.starting:
                    self._add_sender(queue)
                await self._send(queue.lane, batch)
        finally:
            queue.senders -= 1
            if queue.senders == 0:
                del self._queues[queue.lane, queue.retries]

    async def _send(self, lane: Lane, batch: list[Entry]) -> None:
        attempt = Attempt(self._transport.nodes, max(entry.failures for entry in batch))
        for entry in batch:
            entry.attempt = attempt
            entry.attempts += 1

        def parse(response: Json) -> list[Json]:
            results: list[Json] = [response] if lane.path else response["results"]
            if len(results) != len(batch):
                raise ValueError("wrong number of results")
            return results

        try:
            results = await self._transport.call(attempt, lane.path or "/v1/" + lane.operation, _body(lane, batch, attempt), parse)
        except OldNodeError:
            self._resend(lane, batch)
        except RetryableError as error:
            for entry in batch:
                entry.cause = str(error)
                entry.in_doubt |= attempt.in_doubt
            self._retry(lane, batch)
        except RefusedError as error:
            self._refused(lane, batch, error, attempt)
        else:
            self._deliver(lane, batch, results, attempt)

    def _refused(self, lane: Lane, batch: list[Entry], error: RefusedError, attempt: Attempt) -> None:
        if attempt.old and len(batch) > 1:  # an old node refuses the whole request for one bad key
            for entry in batch:
                entry.alone = True
            self._resend(lane, batch)
            return
        for entry in batch:
            self._fail(entry, error)

    def _deliver(self, lane: Lane, batch: list[Entry], results: list[Json], attempt: Attempt) -> None:
        failed = []
        for entry, result in zip(batch, results, strict=True):
            problem = result.get("error")
            if problem is None:
                self._pending.discard(entry)
                if not entry.future.done():
                    entry.future.set_result(result)
            elif retryable(problem["status"]):
                entry.cause = f"{attempt.node.url}: {describe(problem)}"
                entry.in_doubt |= problem["may_have_allocated"]
                failed.append(entry)
            else:
                self._fail(entry, refusal(problem))
        if failed:
            self._transport.nodes.avoid(attempt.node, AVOID_ANSWERED)
            self._retry(lane, failed)

    def _fail(self, entry: Entry, error: SeqsvrError) -> None:
        self._pending.discard(entry)
        entry.fail(error)

    def _retry(self, lane: Lane, entries: list[Entry]) -> None:
        for entry in entries:
            entry.failures += 1
        self._loop.call_later(backoff(min(entry.failures for entry in entries)), self._resend, lane, entries)

    def _resend(self, lane: Lane, entries: list[Entry]) -> None:
        for entry in entries:
            if not entry.future.done():
                self._enqueue(lane, entry)
