"""Sends a request to a node, and classifies the outcome."""

import asyncio
import json
from collections.abc import Callable
from functools import partial

from ._addresses import is_loopback
from ._clock import monotonic
from ._config import Credentials, header_value
from ._connection import COMMON_HEADERS, Connection
from ._errors import RefusedError, invalid
from ._nodes import AVOID_ANSWERED, AVOID_SILENT, Node, Nodes
from ._pool import Pool
from ._reply import MalformedError
from ._request import Request, RetryableError, background_request, blameless, describe, problem_of, refusal, retryable
from ._tasks import spawn
from ._timing import node_time
from ._wire import Json

CLUSTER_HEADER = "seqsvr-cluster-id"
STREAM_LINE_MAX = 1 << 20  # bytes; no event of a node comes near this size

type Done = Callable[[Json | Exception], None]

_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), check_circular=False).encode
_decode = json.JSONDecoder().decode


class Transport:
    """Holds the connections of one event loop.

    A request fails with RefusedError or RetryableError, and updates the choice of node.
    It needs a task only while it connects, because a task would add a turn of the loop on each side of the request.
    """

    def __init__(self, nodes: Nodes, credentials: Credentials) -> None:
        self.nodes = nodes
        self.heard: Callable[[Request, bool], None] = lambda _request, _silent: None
        self.check_seeds: Callable[[], None] = lambda: None
        self.suspect_seeds: Callable[[], None] = lambda: None
        self.pool = Pool()
        self._credentials = credentials
        self._busy: set[Connection] = set()
        self._openers: set[asyncio.Task[None]] = set()

    def close(self) -> None:
        for connection in self._busy:
            connection.close()
        self.pool.close_if(lambda *_: True)

    async def cluster_of(self, node: Node) -> str:
        """Asks a node for its cluster ID on a new connection, without the token. It raises OSError or ValueError."""
        request, connection = background_request(node, "/v1/", pooled=False), Connection()
        try:
            connection.expire_in(request.timeout, request.keep_waiting)
            await self._connect(node, connection)
            await connection.head(node.prefix + request.path, node.authority)
        except OSError:
            node.addresses.failed(connection.address)
            raise
        finally:
            connection.close()
        if not (cluster_id := _cluster_id(connection)):
            raise ValueError(f"HTTP status {connection.reply.status} without a cluster ID")
        return cluster_id

    def avoid(self, request: Request, seconds: float, timed_out: bool = False) -> None:
        """Leaves the node that has failed a request, and makes the next connections prefer its name's other addresses."""
        if request.avoided:
            return
        request.avoided = True
        node = request.node
        if not request.background:
            if request.avoid_node:
                request.avoid_node(monotonic(), node, seconds)
            else:
                self.nodes.avoid(node, seconds)
            self.heard(request, seconds == AVOID_SILENT)
            if not request.congested:
                self.check_seeds()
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

    def send(self, request: Request, done: Done) -> None:
        """Passes the reply's JSON or an error to `done`, once. That may happen before this method returns."""
        node = request.node
        try:
            if self.nodes.other_cluster:
                self.suspect_seeds()  # The next vote may find that the addresses have been corrected.
                raise self.nodes.wrong_cluster()
            headers = self._headers(node)
        except RefusedError as error:
            done(error)
            return
        except KeyboardInterrupt:  # The application may run the loop again, and the request must not hold its keys then.
            done(RetryableError("the token function was interrupted"))
            raise
        idle = self.pool.take(node) if request.pooled else None
        connection = request.connection = idle or Connection()
        self._busy.add(connection)
        connection.expire_in(request.timeout, request.keep_waiting)
        if idle:
            self._write(request, connection, headers, done)
            return

        refusals: list[RefusedError] = []

        async def open_connection() -> None:
            try:
                await self._open(node, connection, has_token="\r\nAuthorization:" in headers)
            except OSError as error:
                connection.close(error)
            except RefusedError as error:
                refusals.append(error)

        def opened(task: asyncio.Task[None]) -> None:
            self._openers.discard(task)
            if task.cancelled() or task.exception():
                connection.close(ConnectionError("the task was cancelled" if task.cancelled() else repr(task.exception())))
            if refusals:
                connection.close()
                self._fail(request, connection, refusals[0], done)
            else:
                self._write(request, connection, headers, done)

        opener = spawn(asyncio.get_running_loop(), open_connection)
        self._openers.add(opener)
        opener.add_done_callback(opened)

    async def call(self, request: Request) -> Json:
        """Like `send`, for a task. Its cancellation closes the connection."""
        outcomes: list[Json | Exception] = []
        ended = asyncio.Event()

        def done(outcome: Json | Exception) -> None:
            outcomes.append(outcome)
            ended.set()

        self.send(request, done)
        try:
            await ended.wait()
        finally:
            if not outcomes and request.connection:
                request.avoided = True  # The node is not to blame.
                request.connection.close()
        if isinstance(outcomes[0], Exception):
            raise outcomes[0]
        return outcomes[0]

    async def stream(self, request: Request, receive: Callable[[list[Json]], None]) -> None:
        """Passes on the data of server-sent events until the node ends the stream, or the seeds lead to another cluster."""
        rest = b""

        def split(part: bytes) -> None:
            nonlocal rest
            *lines, rest = (rest + part).split(b"\n")
            if len(rest) > STREAM_LINE_MAX:
                raise MalformedError("a line of the stream is too long")
            receive([json.loads(line[5:]) for line in lines if line.startswith(b"data:")])

        request.receive = split
        await self.call(request)

    def broken(self, request: Request, error: Exception) -> RetryableError:
        """Leaves a node whose reply is missing or makes no sense."""
        self.avoid(request, AVOID_SILENT, timed_out=bool(request.connection and isinstance(request.connection.error, TimeoutError)))
        if request.connection:  # The right reply may still come, and would pass for that of the next request.
            request.connection.close()
        request.node.refusal = None
        cause = str(error) if isinstance(error, OSError) else f"broken response ({type(error).__name__})"
        return RetryableError(f"{request.node.url}: {cause}")

    async def _connect(self, node: Node, connection: Connection) -> None:
        await connection.connect(node.addresses, node.port, self._credentials.tls() if node.secure else None)
        node.loopback = is_loopback(connection.address)

    async def _open(self, node: Node, connection: Connection, has_token: bool) -> None:
        """Before a new connection carries a token, a discovered address must name the cluster, and a seed must not want TLS."""
        await self._connect(node, connection)
        if not node.seed:
            if (await connection.head("/v1/", node.authority)).get(CLUSTER_HEADER) != self.nodes.cluster_id:
                raise ConnectionError("the address does not belong to this cluster")
            if not connection.reusable:
                raise ConnectionError("the connection was closed")
        elif has_token and not node.secure and not node.closes_connections:
            fields = await connection.head(node.prefix + "/v1/", node.authority)
            # A TLS port answers plain HTTP with 400, and a proxy may redirect it.
            if CLUSTER_HEADER not in fields and 300 <= connection.reply.status <= 400:
                raise refusal(problem_of(connection.reply.status, b""))
            if not connection.reusable:
                node.closes_connections = True
                raise ConnectionError("the connection was closed")

    def _write(self, request: Request, connection: Connection, headers: str, done: Done) -> None:
        try:
            if connection.error:
                raise connection.error
            body = request.body()
            if body is None:
                raise RetryableError("the calls have ended")
            method, content = ("POST", _encode(body).encode()) if body else ("GET", b"")
            head = f"{method} {request.node.prefix}{request.path} HTTP/1.1\r\n{headers}Content-Length: {len(content)}\r\n\r\n"
            request.in_doubt, request.written, request.quiet_since = True, True, monotonic()
            connection.send(head.encode() + content, partial(self._read, request, connection, done))
        except Exception as error:
            self._fail(request, connection, error, done)

    def _read(self, request: Request, connection: Connection, done: Done) -> None:
        """Runs whenever the reply has grown or the connection has failed."""
        if connection not in self._busy:  # A stream has been ended here, and this is the notice of its close.
            return
        reply = connection.reply
        try:
            if reply.status and not request.answered:
                self._read_head(request, connection)
            ended = reply.complete
            if request.receive and reply.status == 200:
                ended |= not self._read_stream(request, connection, request.receive)
            if not ended:
                if connection.error:
                    raise connection.failure()
                return
            if reply.status != 200:
                problem = problem_of(reply.status, reply.take_body())
                request.in_doubt = problem["may_have_allocated"]
                raise self._rejected(request, connection, reply.status, problem)
            result: Json = {} if request.receive else _decode(reply.take_body().decode())
        except Exception as error:
            self._fail(request, connection, error, done)
        else:
            self._release(request, connection)
            done(result)

    def _read_head(self, request: Request, connection: Connection) -> None:
        node, fields = request.node, connection.reply.fields
        request.answered = True
        request.congested = fields.get("seqsvr-congested") == "1"
        if "server-timing" in fields:
            request.node_time = node_time(fields["server-timing"])
        request.routes = fields.get("seqsvr-routes", "").split()
        if not request.background:
            self.heard(request, False)
            if not request.congested:
                self.check_seeds()
        if connection.reply.status != 200:
            return
        if self.nodes.pinned and not fields.get(CLUSTER_HEADER):
            raise self._cannot_check(request)
        self.nodes.accepted(node, self.nodes.cluster_id or _cluster_id(connection))
        if request.receive:
            request.restored = int(fields.get("seqsvr-restored", 0))

    def _read_stream(self, request: Request, connection: Connection, receive: Callable[[bytes], None]) -> bool:
        """Returns False if the stream must end, because the seeds lead to another cluster."""
        self.check_seeds()
        if self.nodes.other_cluster:
            return False
        if data := connection.reply.take_body():
            request.quiet_since = monotonic()
            connection.expire_in(request.timeout)
            receive(data)
        return True

    def _fail(self, request: Request, connection: Connection, error: Exception, done: Done) -> None:
        if isinstance(error, OSError | ValueError | KeyError | TypeError | RecursionError):
            error = self.broken(request, error)
        if request.avoided and request.node.addresses.several and request.written:
            connection.close()  # The next attempt would reuse it, and never try another address.
        self._release(request, connection)
        done(error)

    def _headers(self, node: Node) -> str:
        try:
            token = self._credentials.token()
        except KeyboardInterrupt:
            raise
        except BaseException as error:  # the user's function, whose message might contain the token
            raise invalid(f"the token function gave no usable token: {type(error).__name__}") from None
        headers = f"Host: {node.authority}\r\n{COMMON_HEADERS}Content-Type: application/json\r\n"
        if token:
            headers += f"Authorization: Bearer {token}\r\n"
        if self.nodes.cluster_id:
            headers += f"{CLUSTER_HEADER}: {self.nodes.cluster_id}\r\n"
        return headers

    def _rejected(self, request: Request, connection: Connection, status: int, problem: Json) -> Exception:
        node = request.node
        if status == 401 and not node.seed:
            status = 421  # A new token may not have reached this node's Set yet, so the seeds decide.
        if not retryable(status):
            return refusal(problem)
        if request.receive or not blameless(problem):
            self.avoid(request, AVOID_SILENT if status == 421 else AVOID_ANSWERED)
        if problem["kind"] == "wrong_cluster":
            connection.close()  # A load balancer may lead the next connection to a node of the right cluster.
            self.suspect_seeds()
        return RetryableError(f"{node.url}: {describe(problem)}", problem | {"status": status})

    def _cannot_check(self, request: Request) -> RetryableError:
        node = request.node
        message = f"{node.url} does not confirm the cluster ID: upgrade it, or make the proxy pass on the header Seqsvr-Cluster-Id"
        self.avoid(request, AVOID_SILENT)
        self.nodes.unusable(node, RefusedError("unsupported", message))
        return RetryableError(message)

    def _release(self, request: Request, connection: Connection) -> None:
        self._busy.discard(connection)
        if request.pooled and not (request.receive and connection.reply.status == 200):
            self.pool.put(request.node, connection, late=request.avoided)
        else:
            connection.close()


def _cluster_id(connection: Connection) -> str:
    """The ID is checked, because later requests repeat it in a header."""
    return header_value("the cluster ID", connection.reply.fields.get(CLUSTER_HEADER, ""))
