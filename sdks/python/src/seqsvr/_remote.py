"""The backend for a real cluster."""

import asyncio
import logging
from collections.abc import Callable, Collection
from urllib.parse import urlencode

from ._coalescer import Coalescer
from ._config import Credentials, log
from ._errors import RefusedError
from ._nodes import AVOID_ANSWERED, Nodes, backoff
from ._transport import Attempt, Json, OldNodeError, RetryableError, Transport, describe, retryable

WARN_EVERY = 30  # consecutive failures of a watch, which has no other way to report them
# An old node has a heartbeat every second, and takes the keys of a watch only in the URL.
OLD_HEARTBEAT = 1.0
OLD_URL_MAX = 12_000


class Remote:
    """Coalesces calls, and moves watches to another node when their stream ends or falls silent."""

    def __init__(self, nodes: Nodes, credentials: Credentials) -> None:
        self._nodes = nodes
        self._transport = Transport(nodes, credentials)
        self._coalescer = Coalescer(self._transport)
        self.submit = self._coalescer.submit

    def close(self) -> None:
        self._coalescer.close()
        self._transport.close()

    async def follow(self, space: str, keys: Collection[str], receive: Callable[[Json], None]) -> None:
        failures = 0

        def screen(event: Json) -> None:
            nonlocal failures
            problem = event.get("error")
            if problem is None or not retryable(problem["status"]):
                failures = 0
                receive(event)
            elif attempt.old:  # unlike a newer node, it keeps the stream open when it is cut off
                raise ConnectionError(describe(problem))

        while keys:
            attempt = Attempt(self._nodes, failures)
            try:
                path, body = _watch_request(attempt, space, keys)
                await self._transport.stream(attempt, path, body, screen)
                if keys:
                    self._nodes.avoid(attempt.node, AVOID_ANSWERED)
            except OldNodeError:
                continue
            except RetryableError as error:
                level = logging.WARNING if failures % WARN_EVERY == WARN_EVERY - 1 else logging.DEBUG
                log.log(level, "reconnecting a watch of space %s: %s", space, error)
            failures += 1
            await asyncio.sleep(backoff(failures))


def _watch_request(attempt: Attempt, space: str, keys: Collection[str]) -> tuple[str, Json | None]:
    """Returns the path and the body, and allows the attempt enough time between heartbeats."""
    if not attempt.old:
        # The node may take as long again to find that it cannot read the counters.
        heartbeat_ms = min(1000, max(100, round(attempt.timeout * 1000 * 5 / 14)))
        attempt.timeout = max(attempt.timeout, heartbeat_ms * 14 / 5 / 1000)
        return "/v1/watch", {"partial": True, "space": space, "keys": list(keys), "heartbeat_ms": heartbeat_ms}
    attempt.timeout += OLD_HEARTBEAT
    path = "/v1/watch?" + urlencode({"space": space, "key": list(keys)}, doseq=True)
    if len(path) > OLD_URL_MAX:
        raise RefusedError("unsupported", f"{attempt.node.url} cannot watch so many keys: upgrade it to a release after 0.4.0")
    return path, None
