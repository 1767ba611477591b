"""The backend for a real cluster."""

from ._backend import Feed, Sink
from ._coalescer import Coalescer
from ._config import Credentials
from ._feed import StreamFeed
from ._nodes import Nodes
from ._transport import Transport


class Remote:
    """Serves calls and watches over one pool of connections."""

    def __init__(self, nodes: Nodes, credentials: Credentials) -> None:
        self._transport = Transport(nodes, credentials)
        self._coalescer = Coalescer(self._transport)
        self.submit = self._coalescer.submit

    def feed(self, space: str, sink: Sink) -> Feed:
        return StreamFeed(self._transport, space, sink)

    def close(self) -> None:
        self._coalescer.close()
        self._transport.close()
