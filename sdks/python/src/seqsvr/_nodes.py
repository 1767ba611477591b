"""The choice of node, the pace of retries, and the cluster ID."""

import contextlib
import math
import os
import random
import re
from collections import defaultdict
from dataclasses import dataclass
from urllib.parse import urlsplit

from ._addresses import Addresses, is_loopback
from ._clock import monotonic
from ._config import Options, header_value, log, positive
from ._errors import RefusedError

# How long a failed node is avoided, in seconds. One that answered may only be waiting for an election.
AVOID_SILENT = 10.0
AVOID_ANSWERED = 1.0


class Node:
    """One URL, and what its last answers showed."""

    def __init__(self, url: str, seed: bool = True) -> None:
        parts = urlsplit(url)
        if "@" in url:
            raise ValueError("a URL must not contain credentials: use the token option")
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.query or parts.fragment:
            raise ValueError(f"{url!r} is not an address such as https://seq1:7180")
        self.url = url.rstrip("/")
        self.secure = parts.scheme == "https"
        self.host = parts.hostname
        self.addresses = Addresses(self.host)
        self.port = parts.port or (443 if self.secure else 80)
        self.endpoint = f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
        self.loopback = is_loopback(self.host)
        """Whether the latest connection went to this machine. For a name, it is None before the first connection."""
        self.authority = header_value("a URL", parts.netloc)
        self.prefix = header_value("a URL", parts.path).rstrip("/").replace(" ", "%20")
        self.avoid_until = 0.0
        self.proven = False
        """Whether the node has served a request since the client last moved to it from another node."""
        self.seed = seed
        """Whether the application has configured the URL."""
        self.address = ""
        """The node's address in the route table, if it is there."""
        self.reachable = seed
        """False from a node's discovery or silence until it passes a check."""
        self.ever_reached = seed
        self.checked_at = -math.inf
        self.failed_checks = 0
        self.check_error = ""
        self.closes_connections = False
        """Whether the peer, such as a simple proxy, has closed a connection after its first reply."""
        self.refusal: RefusedError | None = None


@dataclass
class Latency:
    """Estimates how long a reply may take, as TCP does (RFC 6298)."""

    trusts_first: bool = False
    """Whether the first sample counts in full. Otherwise the estimate rises slowly from 0."""
    mean: float = 0
    _deviation: float = 0

    def record(self, sample: float) -> None:
        self._deviation += (abs(sample - self.mean) - self._deviation) / (2 if self.trusts_first else 4)
        self.mean += (sample - self.mean) / (1 if self.trusts_first else 8)
        self.trusts_first = False

    @property
    def bound(self) -> float:
        """The margin is at least half of the mean, because steady replies shrink the deviation to nothing."""
        return self.mean + max(4 * self._deviation, self.mean / 2)


class Nodes:
    """Knows the nodes. All requests without a route go to `current` until it fails."""

    def __init__(self, options: Options, has_tls: bool) -> None:
        urls = options.get("urls")
        if urls is None:
            urls = os.environ.get("SEQ_URLS") or _default_url(has_tls)
        if isinstance(urls, str):
            urls = urls.split(",")
        self.seeds = [Node(url) for url in dict.fromkeys(url.strip() for url in urls) if url]
        if not self.seeds:
            raise ValueError("urls is empty")
        if has_tls and not all(node.secure for node in self.seeds):
            raise ValueError("TLS is configured, but a URL has http://, which would send the token in clear text: use https://")
        random.SystemRandom().shuffle(self.seeds)
        self.current = self.seeds[0]
        self._discovered: list[Node] = []
        proxied = any(node.prefix for node in self.seeds)  # only a proxy has a path
        self._discovery = _check_discovery(options.get("discovery"))
        self.discovers = self._discovery is not False and not proxied
        self._explained = False
        cluster_id = options.get("cluster_id")
        self.cluster_id = header_value("cluster_id", os.environ.get("SEQ_CLUSTER_ID", "") if cluster_id is None else cluster_id)
        self.pinned = bool(self.cluster_id)
        self.other_cluster = ""
        """The ID of another cluster while most seeds lead to it."""
        self._attempt_timeout = positive("attempt_timeout", options.get("attempt_timeout"), 0.7)
        self.transit_time = self._attempt_timeout * 3 / 7
        """The part of an attempt's time that is left for the network."""
        self._latencies: defaultdict[str, Latency] = defaultdict(Latency)

    def attempt_timeout(self, failures: int, topic: str) -> float:
        """Covers the recent replies on the topic.

        It stays so for two rounds of the nodes, which outlast an election, and then doubles in case the cluster has become slow.
        """
        wait = self._attempt_timeout
        if failures:
            wait *= 1 << min(3, max(0, failures // max(3, len(self.seeds)) - 1))
        if topic in self._latencies:
            wait = min(max(wait, self._latencies[topic].bound + self.transit_time), 8 * self._attempt_timeout)
        return wait

    def record_latency(self, topic: str, seconds: float) -> None:
        self._latencies[topic].record(seconds)

    def discover(self, addresses: list[str]) -> dict[str, Node]:
        """Replaces the discovered nodes, and returns the node at each valid address. They use TLS if any seed does."""
        scheme = "https" if any(node.secure for node in self.seeds) else "http"
        known = {node.url: node for node in self._discovered + self.seeds}
        found, ignored, tunnel = {}, [], self._in_tunnel()
        for address in addresses:
            if re.fullmatch(r"[\w.:\[\]-]+", address):
                url = f"{scheme}://{address}"
                with contextlib.suppress(ValueError):
                    node = known.get(url) or Node(url, seed=False)
                    if tunnel and not node.seed and not is_loopback(node.host):
                        ignored.append(address)
                    else:
                        found[address], node.address = node, address
        if ignored and not found:
            self.explain(
                f"they are on loopback without TLS, as in a tunnel, and the token would travel to {ignored[0]} in clear text; "
                "if that network is safe, set discovery=True or SEQ_DISCOVERY=on"
            )
        self._discovered = [node for node in found.values() if not node.seed]
        for seed in self.seeds:  # Only the nodes of the table are checked, so no other may wait for that.
            seed.reachable |= seed not in found.values()
        return found

    def _in_tunnel(self) -> bool:
        """A name that the client has not connected to yet may be a tunnel too, so it does not lift the rule."""
        local = [node.loopback for node in self.seeds]
        return self._discovery is None and True in local and False not in local and not any(node.secure for node in self.seeds)

    def explain(self, reason: str) -> None:
        """Logs why discovery has no effect, once in the client's life."""
        if not self._explained:
            self._explained = True
            log.info("the client stays with its seeds: %s", reason)

    def fallbacks(self) -> list[Node]:
        """Lists the nodes that can be asked to forward a key, the best first."""
        return [node for node in (self.current, *self.seeds, *self._discovered) if node.seed or node.reachable]

    def avoid(self, node: Node, seconds: float) -> None:
        node.avoid_until = monotonic() + seconds
        if node is self.current:
            self.current = min((n for n in self.fallbacks() if n is not node), key=lambda n: n.avoid_until, default=node)
            if self.current is not node:
                self.current.proven = False

    def accepted(self, node: Node, cluster_id: str) -> None:
        """Records that a node served a request. The first such node decides the cluster."""
        node.refusal = None
        self.cluster_id = self.cluster_id or cluster_id

    def unusable(self, node: Node, refusal: RefusedError) -> None:
        """Records that a node cannot check the configured cluster ID, and raises the refusal if no seed can."""
        node.refusal = refusal
        if self.pinned and all(n.refusal for n in self.seeds):
            raise refusal

    def wrong_cluster(self) -> RefusedError:
        problem = f"the client's addresses lead to the cluster with ID {self.other_cluster}, not {self.cluster_id}"
        remedy = "correct the addresses; if the cluster was replaced, restart this program with the new cluster ID"
        return RefusedError("wrong_cluster", f"{problem}: {remedy}")


def _check_discovery(option: object) -> bool | None:
    """Returns None if the application has made no choice."""
    if isinstance(option, bool):
        return option
    if option is not None:
        raise ValueError(f"discovery has type {type(option).__name__}: want bool")
    variable = os.environ.get("SEQ_DISCOVERY", "").strip()
    if variable not in ("", "on", "off"):
        raise ValueError(f"SEQ_DISCOVERY is {variable}: want on or off")
    return variable == "on" if variable else None


def _default_url(has_tls: bool) -> str:
    """The default has no TLS, so it would expose the token of a cluster that has."""
    if has_tls:
        raise ValueError("TLS is configured, but no address: set urls or SEQ_URLS to the nodes' https:// URLs")
    return "http://localhost:7180"


def backoff(failures: int) -> float:
    return min(0.2, 0.005 * (1 << min(failures, 10))) * random.uniform(0.5, 1)
