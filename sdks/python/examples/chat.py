"""A chat on PostgreSQL, whose readers miss no message. sdks/python/README.md shows how to run it.

Usage: chat.py send SPACE ROOM...    stores each line "ID TEXT" of its input in the rooms, and prints its numbers
       chat.py load SPACE ROOM       stores all those lines in one room, in order and in batches
       chat.py follow SPACE ROOM...  prints the rooms' messages

Each space needs its own table. Set MSGLOG_SCHEMA to the schema that has its table and functions.
"""

import asyncio
import itertools
import os
import signal
import sys
import time
from dataclasses import dataclass
from typing import LiteralString

import psycopg
from psycopg import sql

import seqsvr

TICK = 0.05
ROOMS_PER_QUERY = 2000  # the functions take at most 5,000
BATCH = 500
GAP_READS = (5, 60)  # An empty gap is read again so many seconds after its report, for the sake of slow writers.


def in_schema(query: LiteralString) -> sql.Composed:
    """Replaces {} with the schema of the functions."""
    return sql.SQL(query).format(sql.Identifier(os.environ["MSGLOG_SCHEMA"]))


def send(db: psycopg.Connection, space: seqsvr.Space, rooms: list[str], message_id: str, text: str) -> list[int]:
    """Stores a message in each room or inbox. After an exception, call it again with the same ID."""
    if len(rooms) > ROOMS_PER_QUERY:
        parts = rooms[:ROOMS_PER_QUERY], rooms[ROOMS_PER_QUERY:]
        return [seq for part in parts for seq in send(db, space, part, message_id, text)]
    numbers, stored = allocate(space, rooms, message_id), {}
    for _ in range(1000):
        values = (list(numbers), list(numbers.values()), message_id, text.encode())
        taken = []
        for room, outcome, seq in db.execute(in_schema("SELECT * FROM {}.msglog_append_many(%s, %s::bigint[], %s, %s)"), values):
            if outcome in ("stored", "duplicate"):
                stored[room] = seq
                del numbers[room]
            elif outcome == "conflict":
                raise ValueError(f"another message has the ID {message_id}")
            elif outcome == "taken":
                taken.append(room)
        if not numbers:
            return [stored[room] for room in rooms]
        time.sleep(TICK)
        numbers |= allocate(space, taken, None)
    raise TimeoutError(f"{len(numbers)} rooms are blocked")


def send_batch(db: psycopg.Connection, space: seqsvr.Space, room: str, ids: list[str], texts: list[str]) -> list[int]:
    """Stores messages in order. After an exception, call it again with the same messages, in any grouping."""
    first = 0
    for _ in range(1000):
        # A message's ID must not be the request ID of a range.
        first = first or space.alloc(room, len(ids)).first
        values = ([room] * len(ids), list(range(first, first + len(ids))), ids, [text.encode() for text in texts])
        rows = db.execute(in_schema("SELECT outcome, stored_seq FROM {}.msglog_append_batch(%s, %s::bigint[], %s, %s)"), values).fetchall()
        outcomes = [outcome for outcome, _ in rows]
        if "taken" in outcomes:
            first = 0
        elif "wait" in outcomes:
            time.sleep(TICK)
        elif "conflict" in outcomes:
            raise ValueError(f"another message has the ID {ids[outcomes.index('conflict')]}")
        else:
            return [seq for _, seq in rows]
    raise TimeoutError(f"{room} is blocked")


def allocate(space: seqsvr.Space, rooms: list[str], request_id: str | None) -> dict[str, int]:
    numbers = {}
    for room, result in zip(rooms, space.alloc_many(rooms, request_id=request_id), strict=True):
        if isinstance(result, seqsvr.SeqsvrError):
            raise result
        numbers[room] = result.first
    return numbers


@dataclass
class Report:
    """A number that the watch reported, before its message was stored."""

    number: int
    time: float
    pause: int = 1  # in ticks. It is a power of two, so rooms that wait share their queries.
    next_read: float = 0
    may_void: bool = False  # It is set once seqsvr has said that the absent numbers are not all in gaps.


async def follow(db: psycopg.AsyncConnection, space: seqsvr.AsyncSpace, rooms: list[str]) -> None:
    """The gateway's loop. As devices come and go, change the cursors, and call the watch's add and remove."""
    cursors = dict.fromkeys(rooms, 0)
    behind: dict[str, Report] = {}
    news = asyncio.Event()

    async def listen() -> None:
        async for update in space.watch(rooms):
            if update.error:  # The other rooms go on.
                print(update.key, update.error, file=sys.stderr)
            elif update.current > cursors[update.key]:
                behind[update.key] = Report(update.current, time.monotonic())
                news.set()

    async def push() -> None:
        for tick in itertools.count():
            if not behind:
                news.clear()
                await news.wait()
            await asyncio.sleep(TICK)
            now = time.monotonic()
            due = [(room, report) for room, report in behind.items() if tick % report.pause == 0 and report.next_read <= now]
            for batch in itertools.batched(due, ROOMS_PER_QUERY, strict=False):
                await read(dict(batch))

    async def read(due: dict[str, Report]) -> None:
        began, empty = time.monotonic(), {}
        waited = [(began - report.time) * 1000 if report.may_void else None for report in due.values()]
        values = (list(due), [cursors[room] for room in due], [report.number for report in due.values()], waited)
        query = in_schema(
            "SELECT room, next_cursor, waiting, seq, body FROM {}.msglog_follow_many(%s, %s::bigint[], %s::bigint[], %s::float8[])"
        )
        for room, cursor, waiting, seq, body in await (await db.execute(query, values)).fetchall():
            if seq is not None:  # A real gateway queues it for the device, and drops a device that is too slow.
                print(room, seq, (body or b"").decode(errors="replace"), flush=True)
            due[room].pause = min(2 * due[room].pause, 16) if waiting and seq is None else 1
            if cursor > cursors[room]:
                cursors[room], due[room].may_void = cursor, False
            elif seq is None and not waiting:
                empty[room] = due[room]
            if room in behind and cursor >= behind[room].number:
                del behind[room]
        if empty:
            await ask_about_gaps(empty, began)

    async def ask_about_gaps(empty: dict[str, Report], read_began: float) -> None:
        """A lost machine leaves a gap in every idle inbox. It needs no voids until a message follows it."""
        differences = await space.diff_many({room: cursors[room] for room in empty})
        for (room, report), difference in zip(empty.items(), differences, strict=True):
            later = [report.time + after for after in GAP_READS if report.time + after > read_began]
            if isinstance(difference, seqsvr.SeqsvrError) or difference.in_gaps is None:
                report.pause = 16
            elif difference.in_gaps < difference.missing:
                report.may_void = True
            elif later:
                report.next_read = later[0]
            elif behind.get(room) is report:
                del behind[room]

    await asyncio.gather(listen(), push())


# The clients read the PG* and SEQ_* variables. PgBouncer may not support prepared statements.
def run_sender(space: str, rooms: list[str]) -> None:
    with psycopg.connect(autocommit=True, prepare_threshold=None) as db, seqsvr.Client() as client:
        for line in sys.stdin:
            message_id, _, text = line.rstrip("\r\n").partition(" ")
            print(*send(db, client.space(space), rooms, message_id, text), flush=True)


def run_loader(space: str, room: str) -> None:
    with psycopg.connect(autocommit=True, prepare_threshold=None) as db, seqsvr.Client() as client:
        while lines := [line.rstrip("\r\n").partition(" ") for line in itertools.islice(sys.stdin, BATCH)]:
            numbers = send_batch(db, client.space(space), room, [line[0] for line in lines], [line[2] for line in lines])
            print(*numbers, sep="\n", flush=True)


async def run_gateway(space: str, rooms: list[str]) -> None:
    async with await psycopg.AsyncConnection.connect(autocommit=True, prepare_threshold=None) as db, seqsvr.AsyncClient() as client:
        db.add_notice_handler(lambda warning: print(warning.message_primary, file=sys.stderr))  # It names a room that is stuck.
        await follow(db, client.space(space), rooms)


if __name__ == "__main__":
    # psycopg answers Ctrl-C by cancelling its call. A commit would then stop waiting for the standby, and show its rows.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    match sys.argv[1:]:
        case [_, space, *_] if not os.environ.get("MSGLOG_SCHEMA"):
            sys.exit(f"set MSGLOG_SCHEMA to a schema that only {space} uses; to keep an earlier default table, set it to public")
        case ["send", space, room, *more]:
            run_sender(space, [room, *more])
        case ["load", space, room]:
            run_loader(space, room)
        case ["follow", space, room, *more]:
            asyncio.run(run_gateway(space, [room, *more]))
        case _:
            sys.exit(__doc__)
