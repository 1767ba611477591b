"""A chat room on PostgreSQL, whose readers miss no message. docs/use/message-log-sql.md shows how to run it.

Usage: chat.py send SPACE ROOM    stores each line "ID TEXT" of its input, and prints its number
       chat.py follow SPACE ROOM  prints the room's messages
"""

import sys
import time

import psycopg

import seqsvr

PAUSE = 0.05


def send(db: psycopg.Connection, space: seqsvr.Space, room: str, message_id: str, text: str) -> int:
    """After an exception, call it again with the same ID."""
    number = space.alloc(room, request_id=message_id).first
    for _ in range(1000):
        [(outcome, stored)] = db.execute("SELECT * FROM msglog_append(%s, %s, %s, %s)", (room, number, message_id, text.encode()))
        if outcome in ("stored", "duplicate"):
            return int(stored)
        if outcome == "conflict":
            raise ValueError(f"another message has the ID {message_id}")
        if outcome == "taken":
            number = space.alloc(room).first
        time.sleep(PAUSE)
    raise TimeoutError(f"{room} is blocked")


def follow(db: psycopg.Connection, space: seqsvr.Space, room: str) -> None:
    cursor = 0
    for update in space.watch([room]):
        if update.error:
            raise update.error
        reported = time.monotonic()
        while cursor < update.current:  # a number is reported before its message is stored
            values = (room, cursor, update.current, (time.monotonic() - reported) * 1000)
            rows = db.execute("SELECT next_cursor, seq, body FROM msglog_follow(%s, %s, %s, %s)", values).fetchall()
            for _, seq, body in rows:
                if seq is None:
                    time.sleep(PAUSE)
                else:
                    print(seq, (body or b"").decode(errors="replace"), flush=True)
            cursor = rows[0][0]


def main(command: str, space: str, room: str) -> None:
    with psycopg.connect(autocommit=True) as db, seqsvr.Client() as client:  # they read PG* and SEQ_* variables
        if command == "follow":
            follow(db, client.space(space), room)
        for line in sys.stdin:
            message_id, _, text = line.rstrip("\r\n").partition(" ")
            print(send(db, client.space(space), room, message_id, text), flush=True)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["send" | "follow" as command, space, room]:
            main(command, space, room)
        case _:
            sys.exit(__doc__)
