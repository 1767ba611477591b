"""Single attempts: sends a request to a node, and classifies the outcome."""

import json
import time
from collections.abc import Callable
from typing import Any

import h11

from ._config import Credentials
from ._connection import Connection
from ._errors import RefusedError, invalid
from ._nodes import AVOID_ANSWERED, AVOID_SILENT, OLD_FOR, Node, Nodes

Json = dict[str, Any]

CLUSTER_HEADER = "seqsvr-cluster-id"
IDLE_SECONDS = 60.0  # nodes close a connection after two idle minutes

_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), check_circular=False).encode


class RetryableError(Exception):
    """The attempt failed, and another node may do better."""


class OldNodeError(Exception):
    """The node runs 0.4.0 or earlier, and has done nothing. Repeat the request in the older form."""


class Attempt:
    """One request to the current node."""

    def __init__(self, nodes: Nodes, failures: int) -> None:
        self.node = nodes.current
        self.old = self.node.old
        self.timeout = nodes.attempt_timeout(failures)
        self.in_doubt = False
        """True from the moment the request is written until the node says what it did."""


def retryable(status: int) -> bool:
    return status >= 500 or status in (408, 421, 429)


def describe(problem: Json) -> str:
    return f"{problem['detail']}; {problem['remedy']}"


def refusal(problem: Json) -> RefusedError:
    return RefusedError(problem["kind"], describe(problem))


def _problem(status: int, body: bytes) -> Json:
    """Reads an error response, which may also come from a proxy."""
    try:
        fields = json.loads(body)
        return {name: fields[name] for name in ("kind", "detail", "remedy", "may_have_allocated")}
    except (ValueError, KeyError, TypeError):
        return {
            "kind": "unauthorized" if status in (401, 403) else "unexpected_reply",
            "detail": f"HTTP status {status} without a seqsvr error",
            "remedy": "use https:// if the node has TLS" if status == 400 else "check the URL and any proxy",
            "may_have_allocated": status >= 500,
        }


class Transport:
    """Holds the connections of one event loop.

    An attempt raises RefusedError, RetryableError or OldNodeError, and updates the choice of node.
    """

    def __init__(self, nodes: Nodes, credentials: Credentials) -> None:
        self.nodes = nodes
        self._credentials = credentials
        self._idle: dict[Node, list[Connection]] = {}

    def close(self) -> None:
        for node in list(self._idle):
            self._drop_idle(node)

    async def call(self, attempt: Attempt, path: str, body: Json | None, parse: Callable[[Json], Any]) -> Any:
        """Sends a POST, or a GET if there is no body, and returns the parsed response."""
        connection = None
        try:
            connection = await self._open(attempt, path, body)
            result = parse(json.loads(await connection.read_all()))
        except (OSError, h11.ProtocolError, ValueError, KeyError, TypeError) as error:
            raise self._broken(attempt, error) from None
        finally:
            if connection:
                self._release(attempt.node, connection)
        attempt.in_doubt = False
        return result

    async def stream(self, attempt: Attempt, path: str, body: Json | None, receive: Callable[[Json], None]) -> None:
        """Passes on the data of server-sent events until the node ends the stream."""
        connection = None
        try:
            connection = await self._open(attempt, path, body)
            rest = b""
            while part := await connection.read():
                connection.expire_in(attempt.timeout)
                *lines, rest = (rest + part).split(b"\n")
                for line in lines:
                    if line.startswith(b"data:"):
                        receive(json.loads(line[5:]))
        except (OSError, h11.ProtocolError, ValueError, KeyError, TypeError) as error:
            raise self._broken(attempt, error) from None
        finally:
            if connection:
                connection.close()

    async def _open(self, attempt: Attempt, path: str, body: Json | None) -> Connection:
        """Returns a connection whose response has status 200 and an unread body."""
        node = attempt.node
        if attempt.old and self.nodes.pinned:
            raise self._cannot_check(node)
        headers = self._headers(node)
        connection = self._take_idle(node)
        fresh = connection is None
        connection = connection or Connection()
        try:
            connection.expire_in(attempt.timeout)
            if fresh:
                await connection.connect(node.host, node.port, self._credentials.tls() if node.secure else None)
            method, content = ("GET", b"") if body is None else ("POST", _encode(body).encode())
            attempt.in_doubt = True
            response = await connection.request(method, node.prefix + path, headers, content)
            cluster_id = dict(response.headers).get(CLUSTER_HEADER.encode(), b"").decode("ascii")
            if response.status_code != 200:
                problem = _problem(response.status_code, await connection.read_all())
                attempt.in_doubt = problem["may_have_allocated"]
                raise self._rejected(attempt, response.status_code, problem, cluster_id)
            if self.nodes.pinned and not cluster_id:
                raise self._cannot_check(node)
        except BaseException:
            self._release(node, connection)
            raise
        self.nodes.accepted(node, cluster_id)
        return connection

    def _headers(self, node: Node) -> list[tuple[str, str]]:
        headers = [("Host", node.authority), ("Content-Type", "application/json")]
        try:
            token = self._credentials.token()
        except Exception as error:  # the user's function, whose message might contain the token
            raise invalid(f"the token function gave no usable token: {type(error).__name__}") from None
        if token:
            headers.append(("Authorization", "Bearer " + token))
        if self.nodes.cluster_id:
            headers.append((CLUSTER_HEADER, self.nodes.cluster_id))
        return headers

    def _rejected(self, attempt: Attempt, status: int, problem: Json, cluster_id: str) -> Exception:
        node = attempt.node
        unknown = "unknown field" in problem["detail"] or problem["detail"] == "there is no POST /v1/watch"
        if unknown and not cluster_id and not attempt.old:
            node.old_until = time.monotonic() + OLD_FOR
            return OldNodeError()
        if not retryable(status):
            return refusal(problem)
        self.nodes.avoid(node, AVOID_SILENT if status == 421 else AVOID_ANSWERED)
        if problem["kind"] == "wrong_cluster":
            self.nodes.unusable(node, refusal(problem), cluster_id)
        return RetryableError(f"{node.url}: {describe(problem)}")

    def _cannot_check(self, node: Node) -> RetryableError:
        message = f"{node.url} cannot check the cluster ID: upgrade it to a release after 0.4.0"
        self.nodes.avoid(node, AVOID_SILENT)
        self.nodes.unusable(node, RefusedError("unsupported", message))
        return RetryableError(message)

    def _broken(self, attempt: Attempt, error: Exception) -> RetryableError:
        self.nodes.avoid(attempt.node, AVOID_SILENT)
        attempt.node.refusal = None
        self._drop_idle(attempt.node)
        cause = str(error) if isinstance(error, OSError) else f"broken response ({type(error).__name__})"
        return RetryableError(f"{attempt.node.url}: {cause}")

    def _take_idle(self, node: Node) -> Connection | None:
        idle = self._idle.get(node, [])
        while idle:
            connection = idle.pop()
            if connection.error is None:
                return connection
        return None

    def _release(self, node: Node, connection: Connection) -> None:
        if connection.reset():
            connection.expire_in(IDLE_SECONDS)
            self._idle.setdefault(node, []).append(connection)
        else:
            connection.close()

    def _drop_idle(self, node: Node) -> None:
        for connection in self._idle.pop(node, []):
            connection.close()
