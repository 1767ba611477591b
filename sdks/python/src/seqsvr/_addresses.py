"""The addresses of one host name, which may belong to different nodes."""

import asyncio
import contextlib
import ipaddress
import socket

from ._clock import monotonic
from ._threads import start_thread, unpatched


def is_loopback(host: str) -> bool | None:
    """Returns None for a name whose addresses only a lookup can tell."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return True if host == "localhost" else None
    return address.is_loopback or address.is_unspecified


class Addresses:
    def __init__(self, host: str) -> None:
        self.host = host
        self._failed_at: dict[str, float] = {}
        """The addresses of the latest lookup, each with the time of its last failure, or 0."""

    @property
    def several(self) -> bool:
        return len(self._failed_at) > 1

    def failed(self, address: str) -> None:
        if address in self._failed_at:
            self._failed_at[address] = monotonic()

    async def resolve(self) -> list[str]:
        """Looks the name up, and lists the addresses that failed last at the end."""
        with contextlib.suppress(ValueError):
            return [str(ipaddress.ip_address(self.host))]
        failed_at = {address: self._failed_at.get(address, 0) for address in await _look_up(self.host)}
        self._failed_at = failed_at
        return sorted(failed_at, key=failed_at.__getitem__)


async def _look_up(host: str) -> list[str]:
    """Uses a thread of its own, because the loop's executor may be full, and ends with the main thread."""
    loop = asyncio.get_running_loop()
    # An error travels as a result, because a future would log it if the loop were closed before it is read.
    found: asyncio.Future[list[str] | Exception] = loop.create_future()

    def deliver(result: list[str] | Exception) -> None:
        if not found.done():
            found.set_result(result)

    def work() -> None:
        result: list[str] | Exception
        try:
            result = [entry[4][0] for entry in unpatched("socket", "getaddrinfo")(host, None, type=socket.SOCK_STREAM)]
        except Exception as error:
            result = error
        with contextlib.suppress(RuntimeError):  # the loop may have been closed
            loop.call_soon_threadsafe(deliver, result)

    start_thread("seqsvr-resolver", work)
    if isinstance(result := await found, Exception):
        raise result
    return result
