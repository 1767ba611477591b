"""The values that calls return."""

from dataclasses import dataclass

from ._errors import SeqsvrError


@dataclass(frozen=True, slots=True)
class Gap:
    """The numbers from `first` to `last`, inclusive, may never have been issued.

    A gap can also contain issued numbers and their messages, so readers must read through it.
    """

    first: int
    last: int
    cause: str = ""


@dataclass(frozen=True, slots=True)
class Allocation:
    """Consecutive numbers of one key."""

    key: str
    first: int
    count: int
    prev: int
    """The number before `first`. It was issued, unless `gap` contains it."""
    gap: Gap | None
    """The gap that ends just before `first`. It can contain messages."""
    replayed: bool
    """Whether an earlier request with the same request ID was given these numbers."""

    @property
    def last(self) -> int:
        """The highest of the numbers."""
        return self.first + self.count - 1


@dataclass(frozen=True, slots=True)
class Difference:
    """How far a reader's last number is from a key's counter."""

    key: str
    last: int
    current: int
    missing: int
    """How many numbers lie above `last`. Read whenever this is above 0, even if all lie in gaps."""
    in_gaps: int | None
    """How many of the missing numbers lie in gaps, or None if that is not known.

    Gaps may contain issued numbers, so an unread count is exact only if this is 0.
    """
    ahead: int
    """How far `last` is above the counter."""
    unused: bool
    """Whether the counter is above 0 only because of a restore."""


@dataclass(frozen=True, slots=True)
class Advanced:
    """A counter before and after `advance`."""

    key: str
    before: int
    current: int
    raised: bool


@dataclass(frozen=True, slots=True)
class Update:
    """A key's latest number. If `error` is set instead, the key is no longer watched."""

    key: str
    current: int
    error: SeqsvrError | None = None


@dataclass(frozen=True, slots=True)
class ParsedId:
    """The fields of a generated ID. Those that its kind does not have are None."""

    kind: str
    id: str
    time: str | None
    worker: int | None
    node: int | None
    sequence: int | None
    conversation_type: int | None
    conversation: int | None


@dataclass(frozen=True, slots=True)
class CallEvent:
    """A finished call, as passed to the `on_call` hook."""

    operation: str
    space: str
    keys: int
    duration: float
    """In seconds."""
    attempts: int
    error: SeqsvrError | None
    """The call's error, or that of its first key that failed."""
    node: str = ""
    """HOST:PORT of the last attempt of the key that finished last. It is empty if nothing was sent."""
    queued: float = 0.0
    """The seconds until that key's first request was written, including the time to connect. If none was, it equals `duration`."""
    node_time: float = 0.0
    """The seconds that the node reported in that key's last reply. A node reports nothing below 10 ms, and this is then 0."""
