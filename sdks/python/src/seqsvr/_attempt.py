"""One request for jobs of the same lane, and what its reply means for each of them."""

import math
from collections.abc import Callable
from dataclasses import dataclass

from ._backend import Entry
from ._clock import monotonic
from ._errors import RefusedError, UnavailableError
from ._limit import Answer
from ._nodes import AVOID_ANSWERED, AVOID_SILENT, Node
from ._reply import MalformedError
from ._request import Request, RetryableError, blameless, describe, refusal, retryable
from ._requestid import end_run_of, new_request_id
from ._router import Route
from ._transport import Transport
from ._wire import ECHOED_KEY_BYTES_MAX, Json, Lane

WAITS_MAX = 8  # how many waits of silence an attempt outlasts before its connection is closed
DEAD_AFTER_WAITS = 3  # a silence that congestion does not explain, whatever the Set's other nodes report
NODE_TIMEOUT_MAX = 5.0  # the longest that a node may work on a request
LONG_BACKOFF_MIN, LONG_BACKOFF_MAX = 0.125, 0.25  # the bounds of the pause before a retry that is not prompt


@dataclass(slots=True, eq=False)
class Job:
    """An entry, with what its earlier attempts have shown about how to send it."""

    lane: Lane
    entry: Entry
    failures: int = 0
    request: Request | None = None
    """The request that is carrying the job now, if any."""
    timed_out: bool = False
    """Whether its commit has timed out at an overloaded node."""
    slow: bool = False
    """Whether a node has reported that it could not serve this very key in time."""
    detour: bool = False
    """Whether a node has failed the job, which then no longer insists on the key's owner."""
    used_urgent_retry: bool = False
    """Whether a retry has skipped its long back-off."""
    long_backoff: bool = False
    """Whether the job's next retry must not be prompt."""
    set_down: str = ""
    """The node's message, if the latest attempt has found the key's Set down."""


class Attempt:
    """Calls `release` once, when the attempt ends or is overdue, with the jobs that must pause before a retry.

    An attempt without a reply after its wait is overdue, if the budget allows a second one. Its jobs are
    then retried as after any failure, but it keeps listening, and the first result for an entry counts.

    It listens even after its calls have ended. Closing the connection would cost a slow node another
    handshake, and lose the reply that reports its congestion.
    """

    _waits = 0
    _overdue = False
    _sent_at = 0.0

    def __init__(
        self, transport: Transport, route: Route, node: Node, jobs: list[Job], full: bool, release: Callable[[list[Job]], None]
    ) -> None:
        self._transport = transport
        self._nodes = transport.nodes
        self._jobs = jobs
        self._full = full
        """Whether the request has no room for more keys."""
        self._release = release
        self._lane = jobs[0].lane
        # Latency is estimated for each Set, operation and space, because only some of them wait for a commit.
        self._topic = f"{route.set} {self._lane.operation} {self._lane.space}"
        self._state = route.state
        self._choice = route.choice
        self._window = None if self._lane.path else route.state.window_of(self._lane, route.exact)
        self._failed: list[Job] = []
        failures = max(job.failures for job in jobs)
        self._first = failures == 0
        """Whether this is the first attempt of all its jobs."""
        # A failover may meet two bad nodes in a row, and the late replies of the first raise the estimate.
        # So only slow keys wait longer in a resend, or for a node that has not proved itself yet.
        adaptive = (self._first and node.proven) or all(job.slow for job in jobs)
        wait = self._nodes.attempt_timeout(failures, self._topic if adaptive else "")
        self._request = Request(node, self._lane.path or f"/v1/{self._lane.operation}?numbers=number", self._body, wait)
        self._request.keep_waiting = self._keep_waiting
        if route.choice:
            self._request.avoid_node = route.choice.avoid

    def start(self) -> None:
        now = monotonic()
        if self._congested(now):
            for job in self._jobs:
                self._refuse_if_late(job.entry, now, 0, "not sent: the Set is overloaded")
            self._jobs = [job for job in self._jobs if job.entry.sendable]
        if not self._jobs:
            self._end()
            return
        request = self._request
        for job in self._jobs:
            job.entry.attempted_at(request.node.endpoint)
            job.request = request
        self._transport.send(self._request, self._finish)

    def _finish(self, outcome: Json | Exception) -> None:
        try:
            self._apply(outcome)
        finally:  # Even a reply that breaks the client must not hold the keys' lines for ever.
            self._end()

    def _apply(self, outcome: Json | Exception) -> None:
        reply = outcome if isinstance(outcome, Exception) else self._results(outcome)
        if isinstance(reply, RetryableError):
            self._observe(0, [reply.problem])
        if self._overdue:
            if isinstance(reply, list):
                self._deliver_late(reply)
            return
        self._failed = self._settle(reply)

    def _end(self) -> None:
        for job in self._jobs:
            if self._overdue:
                job.entry.overdue_attempts -= 1
                if job.entry.refusal:
                    _refuse(job.entry, job.entry.refusal)
            elif job.entry.outcome is None and job.entry.in_flight and not job.entry.abandoned:
                job.entry.attempt_failed(may_have_allocated=True)
        if not self._overdue:
            self._release(self._failed)
        del self._request  # It refers to the attempt, and a cycle would leave the jobs to the garbage collector.

    def _body(self) -> Json | None:
        jobs, keys, numbers, request_ids = [], [], [], []
        for job in self._jobs:
            entry = job.entry
            if entry.mark_sent():
                jobs.append(job)
                keys.append(entry.key)
                numbers.append(entry.number)
                request_ids.append(entry.request_id)
        self._jobs, lane = jobs, self._lane
        if not jobs:
            return None
        self._sent_at = monotonic()
        if lane.path:
            return dict(lane.fields)
        body: Json = {"space": lane.space, "keys": keys}
        if lane.fields:
            body.update(lane.fields)
        congested = self._congested(self._sent_at)
        seconds = self._node_timeout(keys, congested)
        body["partial"], body["timeout_ms"] = True, math.ceil((min(seconds, self._time_left()) if congested else seconds) * 1000)
        if lane.operation == "diff":
            body["last"] = numbers
        elif lane.operation == "alloc":
            body["request_ids"] = request_ids
            if numbers.count(numbers[0]) == len(numbers):
                body["n"] = numbers[0]
            else:
                body["counts"] = numbers
        return body

    def _congested(self, now: float) -> bool:
        return self._window is not None and self._window.limit.congested(now)

    def _refuse_if_late(self, entry: Entry, now: float, pause: float, message: str) -> None:
        """Refuses an entry that a congested Set would answer too late, if it were sent after the given pause.

        A number that may exist is still worth asking for.
        """
        window = self._window
        if window and not entry.in_doubt and entry.permit.deadline - now - pause < window.time_needed(now, entry.permit.timeout):
            window.limit.missed = now
            entry.fail(UnavailableError("busy", message))

    def _time_left(self) -> float:
        """A congested node must know when the first caller leaves, to refuse a request that has queued for too long.

        A caller with too little time, or with far less than the others, must not shorten theirs.
        """
        times = [job.entry.permit.deadline - self._sent_at for job in self._jobs]
        longest = max(times)
        enough = max(self._window.latency.bound if self._window else 0, longest / 4)
        return max(0.001, min((left for left in times if left >= enough), default=longest))

    def _node_timeout(self, keys: list[str], congested: bool) -> float:
        """A node gives up before the wait ends, so that one slow key does not hold back the others' results.

        If there are no such others, it may finish a slow commit instead. A resend to a node that is cut off
        should fail early, so it gets that time only once a node has found the key slow.
        """
        if (self._first and keys.count(keys[0]) == len(keys)) or all(job.slow for job in self._jobs):
            return NODE_TIMEOUT_MAX
        # A commit that the node abandons still takes its numbers, and there is no second attempt to make way for.
        # The congestion may have been reported by another node, and this one may be cut off.
        waits = 2 if self._request.node.proven and congested else 1
        return min(NODE_TIMEOUT_MAX, waits * self._request.timeout - self._nodes.transit_time)

    def _results(self, response: Json) -> list[Json] | RetryableError:
        """Checks the form of a reply, and learns from it."""
        problems = []
        try:
            results: list[Json] = [response] if self._lane.path else response["results"]
            if not isinstance(results, list) or len(results) != len(self._jobs):
                raise ValueError("wrong number of results")
            for job, result in zip(self._jobs, results, strict=True):
                if "error" in result:
                    problems.append(result["error"])
                if not self._lane.path and not _is_for(result, job.entry.key):
                    raise MalformedError("the reply has a result for another key")
        except (MalformedError, ValueError, KeyError, TypeError) as error:
            return self._transport.broken(self._request, error)
        if not problems and self._awaited():
            self._request.node.proven = True
            # A sample is at most the wait, so that one outage does not slow the next failover much.
            self._nodes.record_latency(self._topic, min(monotonic() - self._sent_at, self._request.timeout))
        self._observe(len(results) - len(problems), problems)
        return results

    def _observe(self, served: int, problems: list[Json]) -> None:
        """Tells the window and the budget what a reply shows."""
        now, congested = monotonic(), self._request.congested
        overloaded = bool(problems) and any(problem.get("overloaded") for problem in problems)
        if congested or overloaded:
            self._state.budget.freeze(now)
        if self._window:
            if overloaded:
                self._window.refused(now, self._sent_at)
            # The congestion of a node that reports a Set as down comes from the calls of other Sets.
            self._window.answered(now, Answer(self._sent_at, served, congested and not self._state.down, self._full))
        if served == 0:
            return
        self._state.served(now)
        if self._choice:
            preferred_node = "".join(self._request.routes[3:4])
            self._choice.served(now, preferred_node)

    def _awaited(self) -> bool:
        return any(not job.entry.done for job in self._jobs)

    def _keep_waiting(self) -> bool:
        self._waits += 1
        if not self._overdue and self._may_move_on():
            self._become_overdue()
        return self._waits < WAITS_MAX

    def _may_move_on(self) -> bool:
        """Calls that were never sent move on for free."""
        if not self._request.in_doubt and self._awaited():
            return True
        if self._waits >= DEAD_AFTER_WAITS:
            self._state.budget.thaw()
        return self._state.budget.spend(monotonic())

    def _become_overdue(self) -> None:
        self._overdue = True
        self._transport.avoid(self._request, AVOID_SILENT, timed_out=True)
        failed = self._settle(RetryableError(f"{self._request.node.url}: no answer in {self._request.timeout:.1f} s"))
        if not self._request.in_doubt:
            self._jobs = []  # It is still connecting, and only leaves its connection to a later request.
        for job in self._jobs:
            job.entry.overdue_attempts += 1
        self._release(failed)

    def _settle(self, reply: list[Json] | Exception) -> list[Job]:
        request = self._request
        for job in self._jobs:
            if request.answered:
                job.entry.node_time = request.node_time
            job.request = None
            job.set_down = ""
        if isinstance(reply, list):
            return self._deliver(reply)
        for job in self._jobs:
            job.entry.attempt_failed(self._request.in_doubt)
            if isinstance(reply, RetryableError):
                job.entry.cause = str(reply)
            elif isinstance(reply, RefusedError):
                _refuse(job.entry, reply)
        if isinstance(reply, RetryableError):
            return self._plan_retries(dict.fromkeys(self._jobs, reply.problem), itemized=False)
        return []

    def _deliver(self, results: list[Json]) -> list[Job]:
        served, retries = [], {}
        for job, result in zip(self._jobs, results, strict=True):
            problem = result.get("error")
            if problem is None:
                job.entry.finish(result)
                served.append(job.entry)
                continue
            job.entry.attempt_failed(problem.get("may_have_allocated", False))
            if not retryable(problem["status"]):
                _refuse(job.entry, refusal(problem))
                if not job.entry.sendable:
                    continue
            job.entry.cause = f"{self._request.node.url}: {describe(problem)}"
            retries[job] = problem
        for entry in served:  # This may fail other entries of the request, which by now no longer count as in flight.
            entry.permit.served(entry)
        if not retries:
            return []
        if not all(blameless(problem) for problem in retries.values()):
            self._transport.avoid(self._request, AVOID_ANSWERED)
        return self._plan_retries(retries, itemized=True)

    def _plan_retries(self, retries: dict[Job, Json], itemized: bool) -> list[Job]:
        """Decides where and how soon failed jobs are sent again, and returns them."""
        now = monotonic()
        # A node that is cut off reports its own Set as down, so the first such report only sends the jobs elsewhere.
        own = self._choice is not None and self._choice.owns(self._request.node)
        credible = self._state.down or not own or any(job.detour for job in self._jobs)
        reported = any(problem.get("set_down") for problem in retries.values())
        if reported and (not credible or self._state.suspects_node(now)):
            self._transport.avoid(self._request, AVOID_ANSWERED)
        prompt = all(problem["status"] not in (429, 504) for problem in retries.values()) or self._state.budget.spend_spare(now)
        earliest_answer = now + LONG_BACKOFF_MAX + (self._window.latency.bound if self._window else 0)
        for job, problem in retries.items():
            entry = job.entry
            down = bool(problem.get("set_down")) and credible
            # The long back-off must not use up the only chance to learn a number that may exist.
            urgent = not prompt and entry.in_doubt and not job.used_urgent_retry and entry.permit.deadline < earliest_answer
            job.used_urgent_retry |= urgent
            job.long_backoff = down or not (prompt or urgent)
            if down:
                self._state.down |= self._choice is not None
                job.set_down = describe(problem)
                entry.permit.set_down(entry, job.set_down)
            elif problem.get("overloaded"):
                # After one timeout, the node may have just been cut off. After two, the commit needs more time.
                if problem.get("may_have_allocated"):
                    job.slow |= job.timed_out
                    job.timed_out = True
                self._refuse_if_late(entry, now, LONG_BACKOFF_MIN, describe(problem))
            else:
                job.slow |= itemized
                job.detour = True
                job.failures += 1
            # Failures that are not the node's move a job to the retries, but do not lengthen its waits.
            job.failures = max(job.failures, 1)
        return list(retries)

    def _deliver_late(self, results: list[Json]) -> None:
        """Takes only the results from an overdue attempt, because its jobs have passed to the next one.

        That one may have gone to a failed node, so it is given up if this node has proved to be the quicker.
        """
        for job, result in zip(self._jobs, results, strict=True):
            if "error" not in result and not job.entry.done:
                job.entry.node, job.entry.node_time = self._request.node.endpoint, self._request.node_time
                job.entry.finish(result)
                job.entry.permit.served(job.entry)
                if self._choice:
                    self._choice.return_to(self._request.node)
                else:
                    self._nodes.current = self._request.node
                if job.request and job.request.connection:
                    job.request.connection.close(ConnectionError("an earlier attempt was answered first"))


def _is_for(result: Json, key: str) -> bool:
    return result["key"] == key or ("error" in result and len(key.encode()) > ECHOED_KEY_BYTES_MAX)


def _refuse(entry: Entry, error: RefusedError) -> None:
    """Applies a failure that repeating the same request cannot mend."""
    if error.kind != "request_id_expired":
        entry.fail(error)
    elif entry.overdue_attempts > 0:
        entry.refusal = error
    elif entry.in_doubt:
        entry.fail(RefusedError("unknown_result", "an earlier attempt may have allocated, and the cluster has forgotten its request ID"))
    elif entry.generated_id:
        end_run_of(entry.request_id)
        entry.request_id = new_request_id()  # The old one has allocated nothing, so the entry is sent again.
    else:
        entry.fail(error)
