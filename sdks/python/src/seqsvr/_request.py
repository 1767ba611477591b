"""One request to a node, and the ways in which it can fail."""

import itertools
import json
from collections.abc import Callable

from ._clock import monotonic
from ._connection import Connection
from ._errors import RefusedError
from ._nodes import Node
from ._wire import Json

BACKGROUND_TIMEOUT = 2.0
BACKGROUND_WAITS = 3  # a node that has accepted the connection gets more time, because asking again would add to its load


class RetryableError(Exception):
    """The attempt failed, and another node may do better."""

    def __init__(self, message: str, problem: Json | None = None) -> None:
        super().__init__(message)
        self.problem = problem or {"status": 0}


class Request:
    """The defaults are attributes of the class, because most requests change few of them."""

    keep_waiting: Callable[[], bool] | None = None
    """Runs whenever the timeout passes, also in a handshake, and can grant as much time again."""
    avoid_node: Callable[[float, Node, float], None] | None = None
    """Tells the Set's choice of node about a failure, if the request has a route."""
    receive: Callable[[bytes], None] | None = None
    """Takes each piece of the body, if the reply is a stream."""
    background = False
    """Whether the request is part of discovery. Its failure then moves no calls."""
    pooled = True
    """Whether the request may take an idle connection, and leave its own to later requests."""

    connection: Connection | None = None
    written = False
    in_doubt = False
    """True from the moment the request is written until the node says what it did."""
    avoided = False

    answered = False
    """Whether the head of a reply has arrived, and has set the attributes below."""
    congested = False
    """Whether the reply says that work is queueing at the node."""
    routes: list[str]
    """The fields of the header Seqsvr-Routes: map version, Set, its version, its preferred node."""
    node_time = 0.0
    """The seconds that the node has reported."""
    restored = 0
    """For a stream, the time of the cluster's latest restore."""

    def __init__(self, node: Node, path: str, body: Callable[[], Json | None], timeout: float) -> None:
        self.node = node
        self.path = path
        self.body = body
        """Returns the fields of a POST, none for a GET, or None if the request is no longer wanted.

        It runs only when the connection is ready, so that a call which ends earlier is certain to have allocated nothing.
        """
        self.timeout = timeout
        self.quiet_since = monotonic()
        """When the request began or was written, or when its stream last brought data."""
        self.routes = []


def background_request(node: Node, path: str, pooled: bool) -> Request:
    request = Request(node, path, dict, BACKGROUND_TIMEOUT)
    request.background, request.pooled = True, pooled
    waits = itertools.count(1)
    request.keep_waiting = lambda: next(waits) < BACKGROUND_WAITS
    return request


def retryable(status: int) -> bool:
    return status >= 500 or status in (408, 421, 429)


def blameless(problem: Json) -> bool:
    """Reports whether any other node would have the same problem."""
    return bool(problem.get("overloaded") or problem.get("set_down"))


def describe(problem: Json) -> str:
    return f"{problem['detail']}; {problem['remedy']}"


def refusal(problem: Json) -> RefusedError:
    return RefusedError(problem["kind"], describe(problem))


def problem_of(status: int, body: bytes) -> Json:
    """Reads an error response, which may also come from a proxy."""
    try:
        fields = json.loads(body)
        required = {name: fields[name] for name in ("kind", "detail", "remedy", "may_have_allocated")}
        return required | {name: fields.get(name) for name in ("overloaded", "set_down")}
    except ValueError, KeyError, TypeError, RecursionError:
        return {
            "kind": "unauthorized" if status in (401, 403) else "unexpected_reply",
            "detail": f"HTTP status {status} without a seqsvr error",
            "remedy": "use https:// if the node has TLS" if status == 400 else "check the URL and any proxy",
            "may_have_allocated": status >= 500,
        }
