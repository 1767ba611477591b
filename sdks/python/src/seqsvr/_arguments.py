"""Checks of the arguments that would otherwise spoil a request shared with other callers."""

import re
from collections.abc import Iterable
from uuid import UUID

from ._errors import invalid

type Key = str | int | UUID
type RequestId = str | UUID
type Number = int | str

COUNT_MAX = 2**32 - 1
NUMBER_MAX = 2**63 - 1
KEY_BYTES_MAX = 4096  # the server's own limit is lower
REQUEST_ID_BYTES_MAX = 255


def text(name: str, value: object, bytes_max: int) -> str:
    if not isinstance(value, str):
        if isinstance(value, UUID):
            return str(value)
        raise invalid(f"{name} has type {type(value).__name__}: want str")
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        raise invalid(f"{name} has an unpaired surrogate") from None
    if not 0 < size <= bytes_max:
        raise invalid(f"{name} is {'empty' if size == 0 else f'too long: {size} bytes'}")
    return value


def key_text(key: Key, name: str = "the key") -> str:
    return text(name, str(key) if type(key) is int else key, KEY_BYTES_MAX)


def routing_text(key: Key) -> str:
    """Like `key_text`, for a call that has no room yet. An invalid key is refused later."""
    if isinstance(key, str):
        return key
    return str(key) if isinstance(key, UUID) or (type(key) is int and key.bit_length() < 512) else ""


def key_list(keys: Iterable[Key]) -> tuple[Key, ...]:
    """Returns a tuple, which the garbage collector soon stops tracking."""
    if isinstance(keys, (str, bytes)):
        raise invalid("keys is one string: want a list of keys")
    return tuple(keys)


def check_distinct(keys: Iterable[Key]) -> None:
    """Refuses a key that appears twice under one request ID, because the second would count as a retry of the first."""
    seen = set()
    for name in filter(None, map(routing_text, keys)):
        if name in seen:
            raise invalid(f"key {name[:160]!r} appears twice with one request ID: list it once, or make a call with its own ID for each")
        seen.add(name)


def integer(name: str, value: object, low: int, high: int) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or not low <= value <= high:
        raise invalid(f"{name} must be an integer from {low} to {high}")
    return value


def number(name: str, value: Number) -> int:
    """Checks a sequence number, which JSON often carries as a decimal string."""
    return integer(name, int(value) if isinstance(value, str) and re.fullmatch("[0-9]{1,32}", value) else value, 0, NUMBER_MAX)
