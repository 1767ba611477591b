"""Sends a request to a node, and classifies the outcome."""

import itertools
import json
import time
from collections.abc import Callable
from typing import TypeVar

import h11

from ._addresses import is_loopback
from ._config import Credentials
from ._connection import Connection
from ._errors import RefusedError, invalid
from ._nodes import AVOID_ANSWERED, AVOID_SILENT, OLD_FOR, Node, Nodes
from ._pool import Pool
from ._timing import node_time
from ._wire import Json

T = TypeVar("T")

CLUSTER_HEADER = "seqsvr-cluster-id"
BACKGROUND_TIMEOUT = 2.0
BACKGROUND_WAITS = 3  # a node that has accepted the connection gets more time, because asking again would add to its load

_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), check_circular=False).encode


class RetryableError(Exception):
    """The attempt failed, and another node may do better."""

    def __init__(self, message: str, problem: Json | None = None) -> None:
        super().__init__(message)
        self.problem = problem or {"status": 0}


class OldNodeError(Exception):
    """The node runs 0.4.0 or earlier, and has done nothing. Repeat the request in the older form."""


class Request:
    """One HTTP request to a node."""

    def __init__(self, node: Node, path: str, body: Callable[[], Json | None], timeout: float) -> None:
        self.node = node
        self.old = node.old
        self.path = path
        self.body = body
        """Returns the fields of a POST, none for a GET, or None if the request is no longer wanted.

        It runs only when the connection is ready, so that a call which ends earlier is certain to have allocated nothing.
        """
        self.timeout = timeout
        self.keep_waiting: Callable[[], bool] = lambda: False
        """Runs whenever the timeout passes, also in a handshake, and can grant as much time again."""
        self.connection: Connection | None = None
        self.in_doubt = False
        """True from the moment the request is written until the node says what it did."""
        self.quiet_since = time.monotonic()
        """When the request began or was written, or when its stream last brought data."""
        self.node_time: float | None = None
        """The seconds that the node has reported. It is None until there is a reply."""
        self.avoided = False
        self.congested = False
        """Whether the reply says that work is queueing at the node."""
        self.streams = False
        self.routes: list[str] = []
        """The fields of the header Seqsvr-Routes: map version, Set, its version, its preferred node."""
        self.avoid_node: Callable[[float, Node, float], None] | None = None
        """Tells the Set's choice of node about a failure, if the request has a route."""
        self.background = False
        """Whether the request is part of discovery. Its failure then moves no calls."""
        self.pooled = True
        """Whether the request may take an idle connection, and leave its own to later requests."""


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


def _problem(status: int, body: bytes) -> Json:
    """Reads an error response, which may also come from a proxy."""
    try:
        fields = json.loads(body)
        required = {name: fields[name] for name in ("kind", "detail", "remedy", "may_have_allocated")}
        return required | {name: fields.get(name) for name in ("overloaded", "set_down")}
    except (ValueError, KeyError, TypeError):
        return {
            "kind": "unauthorized" if status in (401, 403) else "unexpected_reply",
            "detail": f"HTTP status {status} without a seqsvr error",
            "remedy": "use https:// if the node has TLS" if status == 400 else "check the URL and any proxy",
            "may_have_allocated": status >= 500,
        }


class Transport:
    """Holds the connections of one event loop.

    A request raises RefusedError, RetryableError or OldNodeError, and updates the choice of node.
    """

    def __init__(self, nodes: Nodes, credentials: Credentials) -> None:
        self.nodes = nodes
        self.heard: Callable[[Request, bool], None] = lambda _request, _silent: None
        self.switched: Callable[[], None] = lambda: None
        self.pool = Pool(nodes)
        self._credentials = credentials

    def close(self) -> None:
        self.pool.close_if(lambda *_: True)

    def vote(self, node: Node, cluster_id: str, opened_at: float) -> None:
        if self.nodes.vote(node, cluster_id, opened_at):
            self.pool.close_if(lambda *_: True)
            self.switched()

    async def cluster_of(self, node: Node) -> str:
        """Asks a node for its cluster ID on a new connection, without the token. It returns "" if there is no answer."""
        request, connection = background_request(node, "/v1/", pooled=False), Connection()
        try:
            connection.expire_in(request.timeout, request.keep_waiting)
            await self._connect(node, connection)
            response = await connection.request("HEAD", request.path, [("Host", node.authority)], b"")
            return dict(response.headers).get(CLUSTER_HEADER.encode(), b"").decode("ascii")
        except (OSError, h11.ProtocolError, ValueError):
            node.addresses.failed(connection.address)
            return ""
        finally:
            connection.close()

    def avoid(self, request: Request, seconds: float, timed_out: bool = False) -> None:
        """Leaves the node that has failed a request, and makes the next connections prefer its name's other addresses."""
        if request.avoided:
            return
        request.avoided = True
        node = request.node
        if not request.background:
            if request.avoid_node:
                request.avoid_node(time.monotonic(), node, seconds)
            else:
                self.nodes.avoid(node, seconds)
            self.heard(request, seconds == AVOID_SILENT)
        if request.connection is None:
            return
        address = request.connection.address
        node.addresses.failed(address)
        # A gateway that has dropped one connection has probably dropped all, and each would cost a timeout to find out.
        everywhere = timed_out and not request.background

        def suspect(other: Node, idle: Connection) -> bool:
            here, unused = other is node and idle.address == address, idle.idle_since <= request.quiet_since
            return (here and node.addresses.several) or (unused and (everywhere or (here and seconds == AVOID_SILENT)))

        self.pool.close_if(suspect)

    async def call(self, request: Request, parse: Callable[[Json], T]) -> T:
        """Returns the parsed response."""
        connection = None
        try:
            connection = await self._open(request)
            result = parse(json.loads(await connection.read_all()))
        except (OSError, h11.ProtocolError, ValueError, KeyError, TypeError) as error:
            raise self._broken(request, error) from None
        finally:
            if connection:
                self._release(request, connection)
        return result

    async def stream(self, request: Request, receive: Callable[[list[Json]], None]) -> None:
        """Passes on the data of server-sent events until the node ends the stream, or the client moves to another cluster."""
        request.streams = True
        connection = None
        try:
            connection = await self._open(request)
            rest = b""
            while (part := await connection.read()) and connection.opened_at > self.nodes.switched_at:
                request.quiet_since = time.monotonic()
                connection.expire_in(request.timeout)
                *lines, rest = (rest + part).split(b"\n")
                receive([json.loads(line[5:]) for line in lines if line.startswith(b"data:")])
        except (OSError, h11.ProtocolError, ValueError, KeyError, TypeError) as error:
            raise self._broken(request, error) from None
        finally:
            if connection:
                connection.close()

    async def _open(self, request: Request) -> Connection:
        """Returns a connection whose response has status 200 and an unread body."""
        node = request.node
        if request.old and self.nodes.pinned:
            raise self._cannot_check(request)
        headers = self._headers(node)
        idle = self.pool.take(node) if request.pooled else None
        connection = request.connection = idle or Connection()
        identified, body = False, None
        try:
            connection.expire_in(request.timeout, request.keep_waiting)
            if idle is None:
                await self._connect(node, connection)
                if not node.seed:
                    await self._identify(node, connection)
            if connection.opened_at <= self.nodes.switched_at:
                raise RetryableError("the client has moved to another cluster")
            identified = True
            body = request.body()
            if body is None:
                raise RetryableError("the calls have ended")
            method, content = ("POST", _encode(body).encode()) if body else ("GET", b"")
            request.in_doubt, request.quiet_since = True, time.monotonic()
            response = await connection.request(method, node.prefix + request.path, headers, content)
            fields = dict(response.headers)
            request.congested = fields.get(b"seqsvr-congested") == b"1"
            request.node_time = node_time(
                b",".join(value for name, value in response.headers if name == b"server-timing").decode("latin-1")
            )
            if connection.opened_at > self.nodes.switched_at:
                request.routes = fields.get(b"seqsvr-routes", b"").decode("latin-1").split()
            if not request.background:
                self.heard(request, False)
            cluster_id = fields.get(CLUSTER_HEADER.encode(), b"").decode("ascii")
            if response.status_code != 200:
                problem = _problem(response.status_code, await connection.read_all())
                request.in_doubt = problem["may_have_allocated"]
                raise self._rejected(request, connection, response.status_code, problem, cluster_id)
            if self.nodes.pinned and not cluster_id:
                raise self._cannot_check(request)
        except BaseException:
            if request.avoided and node.addresses.several and body is not None:
                connection.close()  # the next attempt would reuse it, and never try another address
            if not identified:
                connection.close()
            self._release(request, connection)
            raise
        self.nodes.accepted(node, cluster_id)
        if node.other_cluster:
            self.vote(node, "", connection.opened_at)
        return connection

    async def _connect(self, node: Node, connection: Connection) -> None:
        await connection.connect(node.addresses, node.port, self._credentials.tls() if node.secure else None)
        node.loopback = is_loopback(connection.address)

    async def _identify(self, node: Node, connection: Connection) -> None:
        """Asks for the cluster ID on a new connection, before that carries a token."""
        response = await connection.request("HEAD", "/v1/", [("Host", node.authority)], b"")
        # Unless the response is read to its end, the connection is not kept.
        if dict(response.headers).get(CLUSTER_HEADER.encode()) != self.nodes.cluster_id.encode():
            raise ConnectionError("the address does not belong to this cluster")
        await connection.read_all()
        if not connection.reset():
            raise ConnectionError("the connection was closed")

    def _headers(self, node: Node) -> list[tuple[str, str]]:
        headers = [("Host", node.authority), ("Content-Type", "application/json")]
        try:
            token = self._credentials.token()
        except (Exception, SystemExit) as error:  # the user's function, whose message might contain the token
            raise invalid(f"the token function gave no usable token: {type(error).__name__}") from None
        if token:
            headers.append(("Authorization", "Bearer " + token))
        if self.nodes.cluster_id:
            headers.append((CLUSTER_HEADER, self.nodes.cluster_id))
        return headers

    def _rejected(self, request: Request, connection: Connection, status: int, problem: Json, cluster_id: str) -> Exception:
        node = request.node
        unknown = "unknown field" in problem["detail"] or problem["detail"] == "there is no POST /v1/watch"
        if unknown and not cluster_id and not request.old:
            node.old_until = time.monotonic() + OLD_FOR
            return OldNodeError()
        if status == 401 and not node.seed:
            status = 421  # A new token may not have reached this node's Set yet, so the seeds decide.
        if not retryable(status):
            return refusal(problem)
        if request.streams or not blameless(problem):
            self.avoid(request, AVOID_SILENT if status == 421 else AVOID_ANSWERED)
        if problem["kind"] == "wrong_cluster":
            self.nodes.unusable(node, refusal(problem))
            self.vote(node, cluster_id, connection.opened_at)
        return RetryableError(f"{node.url}: {describe(problem)}", problem | {"status": status})

    def _cannot_check(self, request: Request) -> RetryableError:
        node = request.node
        message = f"{node.url} cannot check the cluster ID: upgrade it to a release after 0.4.0"
        self.avoid(request, AVOID_SILENT)
        self.nodes.unusable(node, RefusedError("unsupported", message))
        return RetryableError(message)

    def _broken(self, request: Request, error: Exception) -> RetryableError:
        self.avoid(request, AVOID_SILENT, timed_out=bool(request.connection and isinstance(request.connection.error, TimeoutError)))
        request.node.refusal = None
        cause = str(error) if isinstance(error, OSError) else f"broken response ({type(error).__name__})"
        return RetryableError(f"{request.node.url}: {cause}")

    def _release(self, request: Request, connection: Connection) -> None:
        if request.pooled:
            self.pool.put(request.node, connection, late=request.avoided)
        else:
            connection.close()
