"""A seqsvr client for Python 3.9 or later, with no dependencies. Copy it into your application.

    python3 seqsvr.py alloc CONVERSATION   # prints a number for each message ID on standard input
    python3 seqsvr.py watch CONVERSATION   # prints the latest number as it changes
"""

from __future__ import annotations

import http.client
import json
import os
import random
import ssl
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator

SILENCE = 7  # seconds; a node answers within 5 s, and a watch has a heartbeat every second
BUDGET = 30  # seconds of retries for one number


class RefusedError(Exception):
    """The request is wrong or not allowed, so a retry cannot help."""


class Seqsvr:
    """Calls one node until it fails, and then the next. Threads can share it."""

    def __init__(self, urls: list[str], token: str = "", ca_file: str | None = None) -> None:
        self._urls, self._current = urls, 0
        self._headers = {"Content-Type": "application/json"}
        if token.strip():
            self._headers["Authorization"] = "Bearer " + token.strip()
        self._tls = ssl.create_default_context(cafile=ca_file)

    def alloc(self, conversation: str, message_id: str) -> int:
        """Returns the message's number. After a TimeoutError, call again with the same ID."""
        if not message_id:
            raise ValueError("a retry is safe only with a message ID")
        body = json.dumps({"space": "conv", "key": conversation, "request_id": message_id}).encode()
        deadline = time.monotonic() + BUDGET
        while True:
            node = self._current
            try:
                with self._open(node, "/v1/alloc", body) as response:
                    return int(json.load(response)["first"])
            except (OSError, http.client.HTTPException) as error:
                self._fail_over(node)
                if time.monotonic() > deadline:
                    raise TimeoutError(f"no node answered: {error}") from error

    def watch(self, conversation: str) -> Iterator[int]:
        """Yields the latest number, and then each higher one. It reconnects forever."""
        path = "/v1/watch?" + urllib.parse.urlencode({"space": "conv", "key": conversation})
        latest = -1
        while True:
            node = self._current
            try:
                with self._open(node, path, None) as response:
                    for line in response:
                        if line.startswith(b"data:") and line.endswith(b"\n"):
                            current = json.loads(line[5:]).get("current", -1)
                            if current > latest:
                                latest = current
                                yield latest
            except (OSError, http.client.HTTPException) as error:
                print(f"watch of {self._urls[node]}: {error}", file=sys.stderr)
            self._fail_over(node)

    def _open(self, node: int, path: str, body: bytes | None) -> http.client.HTTPResponse:
        request = urllib.request.Request(self._urls[node] + path, body, self._headers)
        try:
            return urllib.request.urlopen(request, timeout=SILENCE, context=self._tls)
        except urllib.error.HTTPError as error:
            if error.code < 500 and error.code not in (408, 429):
                raise RefusedError(error.read().decode()) from error
            raise

    def _fail_over(self, node: int) -> None:
        self._current = (node + 1) % len(self._urls)
        time.sleep(random.uniform(0.1, 0.4))


if __name__ == "__main__":
    urls = os.environ.get("SEQ_URLS", "http://localhost:7180").split(",")
    seqsvr = Seqsvr(urls, os.environ.get("SEQ_TOKEN", ""), os.environ.get("SEQ_CA") or None)
    command, name = sys.argv[1:]
    numbers = seqsvr.watch(name) if command == "watch" else (seqsvr.alloc(name, line.rstrip("\n")) for line in sys.stdin)
    for number in numbers:
        print(number, flush=True)
