"""The choice of node, the pace of retries, and the cluster ID."""

import os
import random
import time
from urllib.parse import urlsplit

from ._config import Options, header_value, positive
from ._errors import RefusedError

# How long a failed node is avoided, in seconds. One that answered may only be waiting for an election.
AVOID_SILENT = 10.0
AVOID_ANSWERED = 1.0
# How long a node is taken to run 0.4.0 or earlier before it is asked again.
OLD_FOR = 60.0


class Node:
    """One address, and what its last answers showed."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        if "@" in url:
            raise ValueError("a URL must not contain credentials: use the token option")
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.query or parts.fragment:
            raise ValueError(f"{url!r} is not an address such as https://seq1:7180")
        self.url = url.rstrip("/")
        self.secure = parts.scheme == "https"
        self.host = parts.hostname
        self.port = parts.port or (443 if self.secure else 80)
        self.authority = header_value("a URL", parts.netloc)
        self.prefix = parts.path.rstrip("/")
        self.avoid_until = 0.0
        self.old_until = 0.0
        self.other_cluster = ""
        self.refusal: RefusedError | None = None

    @property
    def old(self) -> bool:
        return time.monotonic() < self.old_until


class Nodes:
    """Sends everything to one node until it fails, so that calls share requests."""

    def __init__(self, options: Options) -> None:
        urls = options.get("urls", os.environ.get("SEQ_URLS") or "http://localhost:7180")
        if isinstance(urls, str):
            urls = urls.split(",")
        self._all = [Node(url) for url in dict.fromkeys(url.strip() for url in urls) if url]
        if not self._all:
            raise ValueError("urls is empty")
        random.SystemRandom().shuffle(self._all)
        self.current = self._all[0]
        self.cluster_id = header_value("cluster_id", options.get("cluster_id", os.environ.get("SEQ_CLUSTER_ID", "")))
        self.pinned = bool(self.cluster_id)
        self._attempt_timeout = positive("attempt_timeout", options.get("attempt_timeout", 0.7))

    def attempt_timeout(self, failures: int) -> float:
        """Stays short for two rounds of the nodes, which outlast an election, and then doubles in case the cluster is slow."""
        rounds = failures // max(3, len(self._all))
        return self._attempt_timeout * (1 << min(3, max(0, rounds - 1)))

    def avoid(self, node: Node, seconds: float) -> None:
        node.avoid_until = time.monotonic() + seconds
        if node is self.current:
            self.current = min((n for n in self._all if n is not node), key=lambda n: n.avoid_until, default=node)

    def accepted(self, node: Node, cluster_id: str) -> None:
        """Records that a node served a request. The first such node decides the cluster."""
        node.other_cluster, node.refusal = "", None
        self.cluster_id = self.cluster_id or cluster_id

    def unusable(self, node: Node, refusal: RefusedError, other_cluster: str = "") -> None:
        """Records that a node is not known to be in our cluster, and raises the refusal if no node is."""
        node.other_cluster, node.refusal = other_cluster, refusal
        if self.pinned:
            if all(n.refusal for n in self._all):
                raise refusal
        elif other_cluster and 2 * sum(n.other_cluster == other_cluster for n in self._all) > len(self._all):
            self.cluster_id = other_cluster  # a restore has replaced the cluster


def backoff(failures: int) -> float:
    return min(0.2, 0.005 * (1 << min(failures, 10))) * random.uniform(0.5, 1)
