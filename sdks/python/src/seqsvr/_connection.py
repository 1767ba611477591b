"""One HTTP/1.1 connection on an event loop."""

import asyncio
import os
import ssl
import time
from collections.abc import Callable
from typing import Any, cast

import h11

from ._addresses import Addresses
from ._tasks import spawn

# OpenSSL's codes for a missing issuer, a wrong signature, and a self-signed or untrusted certificate.
_UNTRUSTED = (2, 7, 18, 19, 20, 21, 27)


class Connection(asyncio.Protocol):
    """Carries one request at a time. Its methods raise OSError or h11.ProtocolError.

    A timeout fails the connection instead of cancelling the task that uses it, because
    asyncio.wait_for can lose a concurrent cancellation before Python 3.12.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._pid = os.getpid()
        self._http = h11.Connection(h11.CLIENT)
        self._transport: asyncio.Transport | None = None
        self._connecting: asyncio.Future[Any] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._changed = asyncio.Event()
        self._accepted = False
        """Whether TCP has connected. Until then, giving up wastes none of the node's work."""
        self._heard = False
        self.address = ""
        self.opened_at = time.monotonic()
        self.idle_since = 0.0
        self.error: OSError | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._changed.set()

    def data_received(self, data: bytes) -> None:
        # h11 would wait for the end of a head that another protocol never sends.
        if not self._heard and not b"HTTP/".startswith(data[:5]):
            self.close(ConnectionError("the reply is not HTTP"))
            return
        self._heard = True
        self._http.receive_data(data)
        self._changed.set()

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is None and self.error is None:
            self._http.receive_data(b"")  # completes a body that has no stated length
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

    def expire_in(self, seconds: float, keep_waiting: Callable[[], bool] = lambda: False) -> None:
        """Replaces the connection's deadline. When it passes, `keep_waiting` can grant as much time again."""

        def expired() -> None:
            if self._accepted and keep_waiting():
                self.expire_in(seconds, keep_waiting)
            else:
                self.close(TimeoutError(f"no answer in {seconds:.1f} s"))

        if self._timer:
            self._timer.cancel()
        self._timer = self._loop.call_later(seconds, expired)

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

        def finished(task: asyncio.Future[Any]) -> None:
            if not task.cancelled() and task.exception():
                self.error = None  # this is more precise than what connection_lost has recorded
                message = f"cannot connect: {task.exception()}"
                if getattr(task.exception(), "verify_code", None) in _UNTRUSTED:
                    message += ": set ca_file or SEQ_CA to the cluster's CA certificate"
                self.close(ConnectionError(message))

        self._connecting = spawn(self._loop, try_addresses)
        self._connecting.add_done_callback(finished)
        while self._transport is None:
            await self._wait()

    async def request(self, method: str, target: str, headers: list[tuple[str, str]], body: bytes) -> h11.Response:
        if self.error or self._transport is None:
            raise ConnectionError(str(self.error))
        head = h11.Request(method=method, target=target, headers=[*headers, ("Content-Length", str(len(body)))])
        self._transport.write(b"".join(self._http.send(part) or b"" for part in (head, h11.Data(body), h11.EndOfMessage())))
        while True:
            try:
                event = await self._next_event()
            except (ConnectionError, h11.RemoteProtocolError) as error:
                cause = self.error or "the reply is malformed"  # h11's message may quote the reply, and so the token
                raise ConnectionError(f"no HTTP reply ({cause}): check that the URL names the node's HTTP port") from error
            if isinstance(event, h11.Response):
                return event

    async def read(self) -> bytes:
        """Returns the next part of the response's body, or nothing at its end."""
        event = await self._next_event()
        return bytes(event.data) if isinstance(event, h11.Data) else b""

    async def read_all(self) -> bytes:
        parts = []
        while part := await self.read():
            parts.append(part)
        return b"".join(parts)

    def reset(self) -> bool:
        """Prepares for another request, and reports whether that is possible."""
        if self.error or self._transport is None or self._loop.is_closed():
            return False
        if self._http.states == {h11.CLIENT: h11.DONE, h11.SERVER: h11.DONE}:
            self._http.start_next_cycle()
        return self._http.our_state is h11.IDLE

    async def _next_event(self) -> object:
        while True:
            event = self._http.next_event()
            if event is not h11.NEED_DATA:
                return event
            await self._wait()

    async def _wait(self) -> None:
        if self.error:
            raise self.error
        self._changed.clear()
        await self._changed.wait()
