"""The backend for a real cluster."""

from ._backend import Feed, Sink
from ._coalescer import Coalescer
from ._config import Credentials
from ._discovery import Discovery
from ._feed import StreamFeed
from ._nodes import Nodes
from ._router import Router
from ._seedcheck import SeedCheck
from ._transport import Transport


class Remote:
    """Serves calls and watches over one pool of connections."""

    def __init__(self, nodes: Nodes, credentials: Credentials, router: Router) -> None:
        self._transport = Transport(nodes, credentials)
        self._coalescer = Coalescer(self._transport, router)
        self._discovery = Discovery(self._transport, router)
        self._seed_check = SeedCheck(self._transport, router)
        self._transport.check_seeds, self._transport.suspect_seeds = self._seed_check.start_if_due, self._seed_check.suspect
        if nodes.discovers:
            self._transport.heard = self._discovery.heard
        self.submit = self._coalescer.submit

    def feed(self, space: str, sink: Sink) -> Feed:
        return StreamFeed(self._transport, space, sink)

    def close(self) -> None:
        self._discovery.close()
        self._seed_check.close()
        self._coalescer.close()
        self._transport.close()
