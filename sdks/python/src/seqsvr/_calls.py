"""The calls that both clients make: their arguments as entries, and their outcomes as results."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import fields
from datetime import datetime
from functools import lru_cache
from typing import Any
from urllib.parse import quote

from . import _timing as timing
from ._arguments import (
    COUNT_MAX,
    KEY_BYTES_MAX,
    REQUEST_ID_BYTES_MAX,
    Key,
    Number,
    RequestId,
    check_distinct,
    integer,
    key_list,
    key_text,
    number,
    text,
)
from ._backend import Backend, Entry, Outcome
from ._clock import monotonic
from ._config import log
from ._errors import SeqsvrError, UnavailableError, closed, invalid
from ._permit import Permit
from ._requestid import new_request_id
from ._results import Advanced, Allocation, CallEvent, Difference, Gap, ParsedId
from ._router import Router
from ._wire import Json, Lane

OVERLOADED = "not sent: more calls are waiting than the cluster can answer in time"

_lane = lru_cache(256)(Lane)  # The calls on a space share their lanes.


class Call[T]:
    """What a caller asks for, and its progress. Its timeout or cancellation ends its own entries, and never a shared request.

    It has no entries while it waits for room. The loop sets `entries` and then reads `_abandoned`, and
    a blocking caller does the opposite. So a call that is reported as not sent is never sent.
    """

    entries: Sequence[Entry] = ()
    _router: Router
    _backend: Backend
    _permit: Permit | None = None
    _submitted = _abandoned = False
    _refusal: SeqsvrError | None = None
    _last: Entry | None = None
    """The entry that has finished last."""

    def __init__(
        self, lane: Lane, keys: Sequence[Key], amounts: Sequence[Number], convert: Callable[[Json], T], request_id: RequestId | None = None
    ) -> None:
        self.lane = lane
        self._keys = keys
        self._amounts = amounts
        """Each key's count or last number. A pair for each key would burden the garbage collector while calls wait."""
        self._convert = convert
        self._request_id = request_id
        self._unfinished = len(keys)

    def begin(self, timeout: float, on_finish: Callable[[], None]) -> None:
        """Starts the clock, on the caller's thread."""
        self._start = monotonic()
        self._timeout = timeout
        self.deadline = self._start + timeout
        self._on_finish = on_finish

    @property
    def finished(self) -> bool:
        return self._unfinished == 0 or self._refusal is not None

    def start(self, router: Router, backend: Backend) -> None:
        if not self._keys:
            self._on_finish()
            return
        self._router, self._backend = router, backend
        permit = self._permit = Permit(router, self.lane, self._timeout, self.deadline, self)
        permit.enter(monotonic(), self._keys)

    def refuse(self, error: SeqsvrError) -> None:
        """Ends a call that has no entries. Its keys share the error."""
        self._refusal = error
        self._finish()

    def leave(self) -> None:
        """Frees the call's room or its place in the queue. It must run on the event loop."""
        if self._permit:
            self._permit.leave()

    def conclude(self, hook: Callable[[CallEvent], None] | None, cancelled: bool) -> list[T | SeqsvrError]:
        """Ends the call on the caller's thread, and returns a result or an error for each key."""
        self._abandoned = True
        outcomes = list(map(Entry.abandon, self.entries)) or self._unsent()
        if hook:
            self._report(hook, [SeqsvrError("cancelled", "the caller was cancelled")] if cancelled else outcomes)
        self.entries, self._last = (), None  # They refer to the call, and a cycle would leave every key to the garbage collector.
        return [outcome if isinstance(outcome, SeqsvrError) else self._convert(outcome) for outcome in outcomes]

    def decide(self, admitted: bool) -> None:
        if admitted and self._permit:
            self._submit(self._permit, self._backend)
        else:
            self.refuse(closed() if self._router.closed else UnavailableError("busy", OVERLOADED))

    def expire(self) -> None:
        if not self._submitted:
            self.refuse(self._waited_in_vain())
        for entry in self.entries:
            if not entry.done:
                entry.expire()

    def _submit(self, permit: Permit, backend: Backend) -> None:
        if self._abandoned:  # A lagging loop must not spend its time on callers that have left.
            self.leave()
            return
        keys, amounts, entries = self._keys, self._amounts, []
        finished = self._entry_finished  # Each access would make another object for the garbage collector to track.
        for i, route in enumerate(permit.routes):
            entries.append(self._filled(Entry(permit, route, finished), keys[i], amounts[i]))
        self.entries = entries
        self._submitted = True
        if self._abandoned:
            self.leave()
            return
        if self._unfinished == 0:
            self._finish()
        for entry in entries:
            try:
                if entry.outcome is None:
                    backend.submit(self.lane, entry)
            except SeqsvrError as error:
                entry.fail(error)

    def _waited_in_vain(self) -> SeqsvrError:
        now = monotonic()
        spent = timing.unsent(now - self._start)
        if self._permit and self._permit.refused_at_deadline(now):
            return UnavailableError("busy", OVERLOADED + spent)
        return UnavailableError("unavailable", "the timeout has passed: no node has answered yet" + spent)

    def _unsent(self) -> list[Outcome]:
        error = self._refusal or self._waited_in_vain()
        if self._request_id is not None:
            error.request_id = str(self._request_id)
        return [error] * len(self._keys)

    def _filled(self, entry: Entry, key: Key, amount: Number) -> Entry:
        request_id = self._request_id
        try:
            if not self.lane.path:
                entry.key = key_text(key)
            if self.lane.operation == "alloc":
                entry.number = integer("count", amount, 1, COUNT_MAX)
                entry.generated_id = request_id is None
                entry.request_id = new_request_id() if request_id is None else text("request_id", request_id, REQUEST_ID_BYTES_MAX)
            elif self.lane.operation == "diff":
                entry.number = number("last", amount)
        except SeqsvrError as error:
            entry.fail(error)
        except ValueError as error:  # an integer key with too many digits to print
            entry.fail(invalid(str(error)))
        return entry

    def _entry_finished(self, entry: Entry) -> None:
        if not self._abandoned:
            self._last = entry
        self._unfinished -= 1
        if self._unfinished == 0 and self._submitted:  # The caller must not wake before `entries` is set.
            self._finish()
        elif self._permit:
            self._permit.release(entry.route)

    def _finish(self) -> None:
        self.leave()
        self._on_finish()

    def _report(self, hook: Callable[[CallEvent], None], outcomes: Sequence[Outcome]) -> None:
        error = next((outcome for outcome in outcomes if isinstance(outcome, SeqsvrError)), None)
        attempts = max((entry.attempts for entry in self.entries), default=0)
        keys = 0 if self.lane.path else len(self._keys)
        duration = monotonic() - self._start
        last = next((entry for entry in reversed(self.entries) if entry.outcome is None), self._last)
        node, queued, node_time = "", duration, 0.0
        if last and last.first_sent is not None:
            node, queued, node_time = last.node, last.first_sent - self._start, last.node_time
        try:
            hook(CallEvent(self.lane.operation, self.lane.space, keys, duration, attempts, error, node, queued, node_time))
        except Exception:
            log.exception("the on_call hook failed")


def only[T](results: list[T | SeqsvrError]) -> T:
    """Returns the result of a call with one key, or raises its error."""
    result = results[0]
    if isinstance(result, SeqsvrError):
        raise result
    return result


def alloc(space: str, keys: Iterable[Key], count: int, request_id: RequestId | None) -> Call[Allocation]:
    listed = key_list(keys)
    if request_id is not None and len(listed) > 1:
        check_distinct(listed)
    return Call(_lane("alloc", space), listed, (count,) * len(listed), _allocation, request_id)


def current(space: str, keys: Iterable[Key]) -> Call[int]:
    listed = key_list(keys)
    return Call(_lane("current", space), listed, (0,) * len(listed), _current)


def diff(space: str, cursors: Iterable[tuple[Key, Number]]) -> Call[Difference]:
    pairs = list(cursors)
    return Call(_lane("diff", space), [key for key, _ in pairs], [last for _, last in pairs], _difference)


def gaps(space: str, key: Key) -> Call[list[Gap]]:
    return Call(Lane("gaps", space), [key], [0], lambda result: [_gap(gap) for gap in result["gaps"]])


def advance(space: str, key: Key, to: Number, if_none: bool) -> Call[Advanced]:
    lane = Lane("advance", space, (("to", number("to", to)), ("if_none", bool(if_none))))
    return Call(lane, [key], [0], lambda result: Advanced(result["key"], result["before"], result["current"], result["raised"]))


def new_ids(
    kind: str, count: int, name: str | None, space: str | None, at: datetime | None, conversation: Key | None, above: Number | None
) -> Call[list[str]]:
    body: Json = {"count": integer("count", count, 1, COUNT_MAX)}
    for field, value in (("name", name), ("space", space)):
        if value is not None:
            body[field] = text(field, value, KEY_BYTES_MAX)
    if conversation is not None:
        body["conversation"] = key_text(conversation, "conversation")
    if at is not None:
        body["time"] = at.astimezone().isoformat()
    if above is not None:
        body["above"] = number("above", above)
    lane = Lane("new_ids", space or "", tuple(body.items()), "/v1/ids/" + _segment("the kind", kind))
    return Call(lane, [""], [0], lambda result: [item["id"] for item in result["ids"]])


def parse_id(kind: str, value: Key) -> Call[ParsedId]:
    return Call(Lane("parse_id", "", (), f"/v1/ids/{_segment('the kind', kind)}/{_segment('the ID', value)}"), [""], [0], _parsed_id)


def _segment(name: str, value: Key) -> str:
    return quote(key_text(value, name), safe="").replace(".", "%2E")


def _current(result: Json) -> int:
    return int(result["current"])


def _gap(gap: Json) -> Gap:
    return Gap(gap["from"], gap["to"], gap.get("cause", ""))


def _allocation(result: Json) -> Allocation:
    gap = _gap(result["hole"]) if "hole" in result else None
    return Allocation(result["key"], result["first"], result["count"], result["prev"], gap, result["replayed"])


def _difference(result: Json) -> Difference:
    in_gaps = result["in_holes"] if result["in_holes"] >= 0 else None
    return Difference(
        result["key"], result["last"], result["current"], result["missing"], in_gaps, result.get("ahead", 0), result.get("unused", False)
    )


def _parsed_id(result: Json) -> ParsedId:
    values: list[Any] = [result.get(field.name) for field in fields(ParsedId)]
    return ParsedId(*values)
