"""The fake's ID generators.

The IDs have their real formats, so that a test which converts or sorts them behaves as in production.
The fake is worker 0 and node 0.
"""

import base64
import re
import time
import uuid
from datetime import UTC, datetime, timedelta

from ._arguments import NUMBER_MAX
from ._errors import invalid
from ._wire import Json

COUNT_MAX = 10_000
SNOWFLAKE_EPOCH = 1288834974657
SLOT_OFFSET = 621355968000000000
SLOT_ZONE = 8 * 60 * 60


class FakeIds:
    def __init__(self) -> None:
        self._last: dict[tuple[object, ...], int] = {}

    def generate(self, kind: str, request: Json) -> list[str]:
        above = request.get("above", 0)
        if request["count"] > COUNT_MAX:
            raise invalid(f"count is {request['count']}: want 1 to {COUNT_MAX}")
        if above > 0 and kind != "segment":
            raise invalid("only segments can start above a number")
        if above > 2**62:
            raise invalid("above is too large: want at most 2^62")
        return [self._one(kind, request, above) for _ in range(request["count"])]

    def _one(self, kind: str, request: Json, above: int) -> str:
        now = time.time_ns() // 1_000_000
        generator = kind, request.get("space", "conv"), request.get("name", "default")
        match kind:
            case "snowflake":
                return str(self._next(generator, (now - SNOWFLAKE_EPOCH) << 22))
            case "segment":
                return str(self._next(generator, above + 1))
            case "timeslot":
                second = SLOT_ZONE + (int(datetime.fromisoformat(request["time"]).timestamp()) if "time" in request else now // 1000)
                return str(SLOT_OFFSET + second * 10_000_000 + self._next((*generator, second), 0) * 200)
            case "session":
                bits = self._next(generator, now << 12) << 26 | _conversation_number(request.get("conversation", ""))
                return "-".join(re.findall("....", base64.b32hexencode(bits.to_bytes(10, "big")).decode()))
            case "uuid4":
                return str(uuid.uuid4())
            case "uuid7":
                tick = f"{self._next(generator, now << 12):015x}"
                return f"{tick[:8]}-{tick[8:12]}-7{tick[12:]}{str(uuid.uuid4())[18:]}"
        raise invalid(f"there is no kind of ID {kind!r}")

    def _next(self, generator: tuple[object, ...], least: int) -> int:
        self._last[generator] = max(self._last.get(generator, -1) + 1, least)
        return self._last[generator]


def parse(kind: str, text: str) -> Json:
    return {"kind": kind, "id": text, **_fields(kind, text)}


def _fields(kind: str, text: str) -> Json:
    number = int(text) if re.fullmatch("[0-9]+", text) and int(text) <= NUMBER_MAX else -1
    if kind == "snowflake" and number >= 0:
        return {"time": _time_text((number >> 22) + SNOWFLAKE_EPOCH), "worker": number >> 12 & 0x3FF, "sequence": number & 0xFFF}
    if kind == "timeslot" and number >= SLOT_OFFSET and number % 200 == 0:
        second = (number - SLOT_OFFSET) // 10_000_000 - SLOT_ZONE
        return {"time": _time_text(second * 1000), "node": number // 1_000_000 % 10, "sequence": number % 1_000_000 // 200}
    if kind == "session" and re.fullmatch("[0-9A-V]{4}(-[0-9A-V]{4}){3}", text):
        bits = int(text.replace("-", ""), 32)
        conversation = {"conversation_type": bits >> 22 & 0xF, "conversation": bits & 0x3FFFFF}
        return {"time": _time_text(bits >> 38), "worker": bits >> 34 & 0xF, "sequence": bits >> 26 & 0xFF, **conversation}
    if kind == "uuid7" and _is_uuid(text, 7):
        return {"time": _time_text(uuid.UUID(text).int >> 80)}
    if (kind == "segment" and number > 0) or (kind == "uuid4" and _is_uuid(text, 4)):
        return {}
    raise invalid(f"{text!r} is not an ID of the kind {kind}")


def _is_uuid(text: str, version: int) -> bool:
    return bool(re.fullmatch(f"[0-9a-f]{{8}}-[0-9a-f]{{4}}-{version}[0-9a-f]{{3}}-[0-9a-f]{{4}}-[0-9a-f]{{12}}", text, re.IGNORECASE))


def _time_text(milliseconds: int) -> str:
    try:
        at = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=milliseconds)
    except OverflowError:
        raise invalid("the ID's time is after the year 9999") from None
    return f"{at:%Y-%m-%dT%H:%M:%S.%f}".rstrip("0").rstrip(".") + "Z"


def _conversation_number(name: str) -> int:
    """Hashes a conversation's name to 22 bits with FNV-1a, as the nodes do."""
    value = 0x811C9DC5
    for byte in name.encode():
        value = (value ^ byte) * 0x01000193 & 0xFFFFFFFF
    return (value ^ value >> 22) & 0x3FFFFF
