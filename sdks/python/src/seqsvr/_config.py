"""The options of a client, and the credentials that they name."""

import logging
import os
import ssl
from collections.abc import Callable, Sequence
from typing import TypedDict

from ._results import CallEvent

log = logging.getLogger("seqsvr")

type Path = str | os.PathLike[str]


class Options(TypedDict, total=False):
    """The keyword arguments of `Client` and `AsyncClient`. None selects the default."""

    urls: str | Sequence[str] | None
    """The nodes' HTTP addresses. Default: SEQ_URLS, separated by commas, or else, without TLS files, http://localhost:7180."""
    token: str | Callable[[], str] | None
    """A user's token, or a function that is called for each request. Default: SEQ_TOKEN."""
    ca_file: Path | None
    """The certificate authorities to trust. Default: SEQ_CA, or those of the system."""
    cert_file: Path | None
    """A client certificate. Default: SEQ_CERT."""
    key_file: Path | None
    """The certificate's key. Default: SEQ_KEY."""
    cluster_id: str | None
    """The only cluster to use. Default: SEQ_CLUSTER_ID, or the first cluster that answers."""
    discovery: bool | None
    """Whether to learn the other nodes from `urls`, and call them directly. Default: SEQ_DISCOVERY, which is on or off.

    Without either, discovery is on, but stays on this machine if all `urls` are http:// on loopback, as in a tunnel.
    """
    timeout: float | None
    """Seconds for a call, including retries. Default: 10."""
    attempt_timeout: float | None
    """The least seconds of silence before another node is tried too; grows with slow replies. Default: 0.7."""
    on_call: Callable[[CallEvent], None] | None
    """Runs after each call, on the caller's thread or task. With `AsyncClient`, it must not block."""


def positive(name: str, seconds: float | None, default: float) -> float:
    if seconds is None:
        return default
    if not 0 < seconds < float("inf"):
        raise ValueError(f"{name} is {seconds}: want a positive number of seconds")
    return seconds


def header_value(name: str, text: str) -> str:
    """Checks text for an HTTP header. The error does not repeat it, because it may be a token."""
    text = text.strip()
    if not (text.isascii() and text.isprintable()):
        raise ValueError(f"{name} has characters other than printable ASCII")
    return text


class Credentials:
    """Supplies the token and the TLS context. The TLS files are read again when they change."""

    def __init__(self, options: Options) -> None:
        token = options.get("token")
        if token is None:
            token = os.environ.get("SEQ_TOKEN", "")
        self._token = token if callable(token) else header_value("the token", token)
        self._ca = options.get("ca_file") or os.environ.get("SEQ_CA", "").strip() or None
        self._cert = options.get("cert_file") or os.environ.get("SEQ_CERT", "").strip() or None
        self._key = options.get("key_file") or os.environ.get("SEQ_KEY", "").strip() or None
        if self._key and not self._cert:
            raise ValueError("key_file is set without cert_file")
        self._files = [path for path in (self._ca, self._cert, self._key) if path]
        self._context: ssl.SSLContext | None = None
        self._versions: list[tuple[int, int, int]] = []
        if self._files:
            self.tls()

    @property
    def has_tls(self) -> bool:
        return bool(self._files)

    def token(self) -> str:
        return header_value("the token", self._token()) if callable(self._token) else self._token

    def tls(self) -> ssl.SSLContext:
        try:
            versions = [(s.st_ino, s.st_mtime_ns, s.st_size) for s in map(os.stat, self._files)]
            if self._context is None or versions != self._versions:
                context = ssl.create_default_context(cafile=self._ca)
                if self._cert:
                    context.load_cert_chain(self._cert, self._key, password="")  # never prompt
                self._context, self._versions = context, versions
        except OSError as error:
            problem = f"cannot load the TLS files {', '.join(map(str, self._files))}: {error}"
            if self._context is None:
                raise ValueError(problem) from error
            log.warning("%s; keeping the previous ones", problem)  # a rotation may be under way
        return self._context
