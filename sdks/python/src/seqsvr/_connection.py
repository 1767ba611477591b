"""One HTTP/1.1 connection on an event loop."""

import asyncio
import math
import os
import ssl
from collections.abc import Callable, Mapping
from typing import Any, cast

from ._addresses import Addresses
from ._clock import monotonic
from ._reply import MalformedError, Reply
from ._tasks import spawn

# OpenSSL's codes for a missing issuer, a wrong signature, and a self-signed or untrusted certificate.
_UNTRUSTED = (2, 7, 18, 19, 20, 21, 27)
# With a plain Protocol, asyncio would map and unmap 256 KiB for each read.
_BUFFER_BYTES = 32 << 10
# Some firewalls refuse a request without a User-Agent, and a proxy may compress a reply by default.
COMMON_HEADERS = "User-Agent: seqsvr-python\r\nAccept-Encoding: identity\r\n"


class Connection(asyncio.BufferedProtocol):
    """Carries one request at a time. Its coroutines raise OSError.

    A timeout fails the connection instead of cancelling a task, because
    a request that `send` writes has a listener and no task.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._pid = os.getpid()
        self._transport: asyncio.Transport | None = None
        self._buffer = memoryview(bytearray(_BUFFER_BYTES))
        self._connecting: asyncio.Future[Any] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = self._deadline = math.inf
        self._patience = 0.0
        self._keep_waiting: Callable[[], bool] | None = None
        self._changed = asyncio.Event()
        self._listener: Callable[[], None] | None = None
        """Set while a reply is awaited."""
        self.reply = Reply(head_only=False)
        self._accepted = False
        """Whether TCP has connected. Until then, giving up wastes none of the node's work."""
        self.address = ""
        self.opened_at = monotonic()
        self.idle_since = 0.0
        self.error: OSError | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._changed.set()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        listener = self._listener
        if listener is None:  # A proxy may announce the close of an idle connection with a reply.
            self.close()
            return
        try:
            self.reply.feed(bytes(self._buffer[:nbytes]))
        except MalformedError as error:
            self.close(error)
            return
        if self.reply.complete:
            self._listener = None
        listener()

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is None and self.error is None:
            self.reply.end()
        self.close(ConnectionError(str(exc or "the connection was closed")))

    def close(self, why: OSError | None = None) -> None:
        # After a fork, the socket and the loop's selector are the parent's.
        if self.error or self._pid != os.getpid() or self._loop.is_closed():
            return
        self.error = why or ConnectionError("the connection was closed")
        self._changed.set()
        for pending in (self._timer, self._connecting):
            if pending:
                pending.cancel()
        if self._transport:
            self._transport.abort()
        if self._listener:  # It runs later, because the caller may be in the middle of settling another request.
            self._loop.call_soon(self._listener)
        self._listener = self._keep_waiting = None

    def expire_in(self, seconds: float, keep_waiting: Callable[[], bool] | None = None) -> None:
        """Replaces the connection's deadline. When it passes, `keep_waiting` can grant as much time again.

        A timer that is due earlier stays, and sets the next one. So a busy connection needs no timer for each request.
        """
        self._deadline, self._patience, self._keep_waiting = monotonic() + seconds, seconds, keep_waiting
        if self._deadline < self._timer_at:
            self._set_timer()

    def _set_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
        if self.error is None:
            self._timer_at = self._deadline
            self._timer = self._loop.call_later(self._deadline - monotonic(), self._check_deadline)

    def _check_deadline(self) -> None:
        extended, self._timer_at = self._deadline > self._timer_at, math.inf
        if extended:
            self._set_timer()
        elif self._accepted and self._keep_waiting and self._keep_waiting():
            self.expire_in(self._patience, self._keep_waiting)
        else:
            self.close(TimeoutError(f"no answer in {self._patience:.1f} s"))

    async def connect(self, addresses: Addresses, port: int, tls: ssl.SSLContext | None) -> None:
        """Connects to the first address that accepts."""

        async def try_addresses() -> None:
            *others, last = await addresses.resolve()
            for address in others:
                try:
                    return await try_address(address)
                except OSError as error:
                    if isinstance(error, ssl.SSLError) or self.error:
                        raise
            await try_address(last)

        async def try_address(address: str) -> None:
            self.address, self._accepted = address, False
            await self._loop.create_connection(accepted, address, port, ssl=tls, server_hostname=addresses.host if tls else None)

        def accepted() -> Connection:
            self._accepted = True
            return self

        async def run() -> None:
            try:
                await try_addresses()
            except Exception as error:  # If the loop has been closed, the cleanup of a handshake raises RuntimeError.
                self.error = None  # this is more precise than what connection_lost has recorded
                message = f"cannot connect: {error}"
                if getattr(error, "verify_code", None) in _UNTRUSTED:
                    message += ": set ca_file or SEQ_CA to the cluster's CA certificate"
                self.close(ConnectionError(message))

        self._connecting = spawn(self._loop, run)
        while self._transport is None:
            await self._wait()

    def send(self, request: bytes, listener: Callable[[], None], head_only: bool = False) -> None:
        """Writes a request. `listener` runs whenever `reply` has grown, until it is complete or `error` is set."""
        if self.error or self._transport is None:
            raise ConnectionError(str(self.error))
        self.reply, self._listener = Reply(head_only), listener
        self._transport.write(request)

    async def head(self, target: str, host: str) -> Mapping[str, str]:
        """Sends a HEAD request without credentials, and returns the headers of its reply."""
        request = f"HEAD {target} HTTP/1.1\r\nHost: {host}\r\n{COMMON_HEADERS}\r\n"
        self.send(request.encode(), self._changed.set, head_only=True)
        while not self.reply.complete:
            if self.error:
                raise self.failure()
            await self._wait()
        return self.reply.fields

    def failure(self) -> OSError:
        """Explains why the reply is incomplete."""
        if self.reply.status or isinstance(self.error, TimeoutError):
            return OSError(str(self.error))
        return ConnectionError(f"no HTTP reply ({self.error}): check that the URL names the node's HTTP port")

    @property
    def reusable(self) -> bool:
        if self.error or self._transport is None or self._listener:
            return False
        return self.reply.reusable or not self.reply.status

    async def _wait(self) -> None:
        if self.error:
            raise self.error
        self._changed.clear()
        await self._changed.wait()
