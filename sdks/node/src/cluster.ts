import { isIP } from "node:net";
import { isLoopback } from "./addresses.js";
import { checkDuration, invalid } from "./check.js";
import { clearTimeout, performance, setTimeout } from "./clock.js";
import { Endpoint } from "./endpoint.js";
import type { Probe, Request } from "./exchange.js";
import type { Head } from "./head.js";
import { Latency } from "./latency.js";
import type { TlsPaths } from "./tlsfiles.js";
import { Transport } from "./transport.js";
import type { ClientOptions } from "./types.js";
import { Failure } from "./wire.js";

/** The milliseconds that a background request may take. */
const backgroundTimeout = 2000;
/** A node that has accepted the connection gets that time so often, because asking again would add to its load. */
const backgroundWaits = 3;

export class Node {
  readonly endpoint: Endpoint;
  avoidUntil = 0;
  /** Whether the node has served a request since the client last moved to it from another node. */
  proven = false;
  /** Whether the node's latest answer shows that it cannot check the cluster ID. */
  unchecked = false;
  /** Whether the peer, such as a simple proxy, has closed a connection after its first reply. */
  closesConnections = false;
  /** The node's address in the route table, if it is there. */
  address = "";
  /** False from a node's discovery or silence until it passes a check. */
  reachable: boolean;
  everReached: boolean;
  checkedAt = -Infinity;
  failedChecks = 0;
  /** Why the latest check failed. */
  checkFailure = "";

  constructor(
    readonly url: URL,
    /** Whether the application has configured the URL. */
    readonly seed: boolean,
  ) {
    this.endpoint = new Endpoint(url);
    this.reachable = this.everReached = seed;
  }
}

/** A node is avoided for longer if it gave no usable answer than if it reported a passing error. */
export function avoidFor(failure: Failure): number {
  return failure.silent ? 10_000 : 1000;
}

/** Makes a request that no call waits for. */
export function backgroundRequest(method: "GET" | "HEAD", path: string, ownConnection: boolean): Request {
  let waits = 0;
  const keepWaiting = () => ++waits < backgroundWaits;
  return { method, path, body: () => "", timeout: backgroundTimeout, keepWaiting, background: true, ownConnection };
}

interface Observer {
  /** Learns from the end of each request. */
  heard(node: Node, request: Request, silent: boolean): void;
}

/** Knows the nodes, and sends them requests with the client's credentials and the cluster ID. */
export class Cluster {
  /** The node that gets all requests without a route until it fails. Any node serves any key. */
  current: Node;
  readonly discovers: boolean;
  /** Whether the application has asked for discovery, and not merely left it on. */
  readonly #insists: boolean;
  discovery: Observer | undefined;
  #discovered: Node[] = [];
  seedCheck: { startIfDue(): void; suspect(): void } | undefined;
  /** The ID of another cluster while most seeds lead to it. */
  otherCluster: string | undefined;
  /** The part of an attempt's time that is left for the network, in milliseconds. */
  readonly transitTime: number;
  readonly #latencies = new Map<string, Latency>();
  readonly seeds: Node[];
  readonly #transport: Transport;
  readonly #token: string | (() => string | Promise<string>);
  readonly #attemptTimeout: number;
  /** Whether the application has configured the cluster ID. */
  readonly pinned: boolean;
  #clusterId: string | undefined;

  constructor(options: ClientOptions) {
    const env = (name: string) => process.env[name]?.trim() || undefined;
    const files = {
      ca: options.caFile ?? env("SEQ_CA"),
      cert: options.certFile ?? env("SEQ_CERT"),
      key: options.keyFile ?? env("SEQ_KEY"),
    };
    const urls = options.urls ?? env("SEQ_URLS") ?? defaultUrl(files);
    const list = (typeof urls === "string" ? urls.split(",") : urls).filter((url) => url.trim() !== "");
    this.seeds = list.map((url, i) => new Node(parseUrl(url, i), true));
    const first = this.seeds[Math.floor(Math.random() * this.seeds.length)];
    if (!first) throw invalid("urls is empty: give the HTTP address of at least one node");
    this.current = first;
    if ((files.ca || files.cert) && this.seeds.some(({ endpoint }) => !endpoint.secure)) {
      throw invalid("TLS is configured, but a URL has http://, which would send the token in clear text: use https://");
    }
    // Only a proxy has a path.
    const direct = this.seeds.every(({ url }) => url.pathname === "/");
    const discovery = checkDiscovery(options.discovery, env("SEQ_DISCOVERY"));
    this.discovers = discovery !== false && direct;
    this.#insists = discovery === true;

    const token = options.token ?? env("SEQ_TOKEN") ?? "";
    this.#token = typeof token === "string" ? headerText("the token", token) : token;
    this.#clusterId = headerText("the cluster ID", options.clusterId ?? env("SEQ_CLUSTER_ID") ?? "") || undefined;
    this.pinned = this.#clusterId !== undefined;
    this.#attemptTimeout = checkDuration("attemptTimeout", options.attemptTimeout ?? 700);
    this.transitTime = (this.#attemptTimeout * 3) / 7;
    this.#transport = new Transport(files);
  }

  get clusterId(): string | undefined {
    return this.#clusterId;
  }

  get closed(): boolean {
    return this.#transport.closed;
  }

  /**
   * Whether the seeds may be the ends of tunnels, which a discovered address would bypass in clear text.
   * A name counts as loopback until a connection has shown otherwise.
   */
  get tunnelled(): boolean {
    const local = ({ endpoint: { secure, hostname, connectedTo } }: Node) =>
      !secure && (connectedTo === undefined ? !isIP(hostname) || isLoopback(hostname) : isLoopback(connectedTo));
    return !this.#insists && this.seeds.every(local);
  }

  /**
   * The time for an attempt covers the recent replies on its topic. It also doubles with each further
   * round of failures after two, so that a cluster which has suddenly become slow still serves.
   */
  attemptTimeout(failures: number, topic = ""): number {
    const rounds = Math.floor(failures / Math.max(3, this.seeds.length));
    const doubled = this.#attemptTimeout * 2 ** Math.max(0, rounds - 1);
    const measured = (this.#latencies.get(topic)?.bound ?? 0) + this.transitTime;
    return Math.ceil(Math.min(Math.max(doubled, measured), 8 * this.#attemptTimeout, 2 ** 30));
  }

  recordLatency(topic: string, milliseconds: number): void {
    const latency = this.#latencies.get(topic) ?? new Latency();
    this.#latencies.set(topic, latency);
    latency.record(milliseconds);
  }

  backoff(failures: number): number {
    return Math.min(200, 5 * 2 ** failures) * (0.5 + Math.random() / 2);
  }

  /** Replaces the discovered nodes, and returns the node at each usable address. They use TLS if any seed does. */
  discover(addresses: string[]): Map<string, Node> {
    const { tunnelled } = this;
    const scheme = this.seeds.some(({ url }) => url.protocol === "https:") ? "https" : "http";
    const known = new Map([...this.#discovered, ...this.seeds].map((node) => [node.url.href, node]));
    const found = new Map<string, Node>();
    for (const address of addresses) {
      const url = URL.parse(`${scheme}://${address}`);
      if (!url || !/^[\w.:[\]-]+$/.test(address)) continue;
      const node = known.get(url.href) ?? new Node(url, false);
      if (tunnelled && !node.seed && !isLoopback(url.hostname)) continue;
      node.address = address;
      found.set(address, node);
    }
    const listed = [...found.values()];
    this.#discovered = listed.filter((node) => !node.seed);
    // Only the nodes of the table are checked, so no other may wait for that.
    for (const seed of this.seeds) seed.reachable ||= !listed.includes(seed);
    return found;
  }

  /** Closes the connections to the seeds that routes have made unnecessary. */
  releaseSeeds(routed: Node[]): void {
    for (const seed of this.seeds) if (!routed.includes(seed)) this.#transport.retire(seed.endpoint);
  }

  /** Lists the nodes that can be asked to forward a key, the best first. */
  fallbacks(): Node[] {
    return [this.current, ...this.seeds, ...this.#discovered].filter((node) => node.seed || node.reachable);
  }

  /** Leaves a node that has failed a request without a route. */
  avoid(node: Node, failure: Failure, request?: Request): void {
    this.leaveAddress(failure, request);
    node.avoidUntil = performance.now() + avoidFor(failure);
    if (node === this.current) {
      // Never the same node, or one that is cut off but answers could keep the client.
      const others = this.fallbacks().filter((other) => other !== node);
      this.current = others.sort((a, b) => a.avoidUntil - b.avoidUntil)[0] ?? node;
      if (this.current !== node) this.current.proven = false;
    }
  }

  leaveAddress(failure: Failure, request: Request | undefined): void {
    if (request?.exchange) this.#transport.leave(request.exchange, failure.status === 0);
  }

  /** Returns the body of a successful reply, or rejects with a Failure. */
  async send(node: Node, request: Request): Promise<string> {
    try {
      const text = await this.exchange(node, request);
      this.#heard(node, request, false);
      return text;
    } catch (error) {
      if (!request.signal?.aborted) this.#heard(node, request, error instanceof Failure && error.silent);
      throw error;
    }
  }

  /** Like `send`, but starts no discovery. */
  async exchange(node: Node, request: Request): Promise<string> {
    const token = typeof this.#token === "string" ? this.#token : await this.#askForToken(this.#token, request.timeout);
    if (this.otherCluster !== undefined) throw this.#wrongCluster();
    const onStream = (reply: Head) => {
      this.#accept(node, reply);
      this.#heard(node, request, false);
    };
    const { reply, text } = await this.#transport.send(
      node.endpoint,
      this.#headers(token),
      request,
      onStream,
      this.#probeFor(node, token),
      !node.seed,
    );
    if (reply.status === 200) {
      if (this.pinned && !reply.clusterId) throw this.#unchecked(node);
      this.#accept(node, reply);
      return text;
    }
    const failure = Failure.ofReply(reply.status, text);
    if (failure.kind === "wrong_cluster") {
      // A load balancer may lead the next connection to a node of the right cluster.
      request.exchange?.connection.retire();
      this.seedCheck?.suspect();
    }
    // A new token may not have reached this node's Set yet, so the seeds decide.
    if (reply.status === 401 && !node.seed) throw new Failure(failure.kind, failure.message, 421);
    node.unchecked = false;
    throw failure;
  }

  /** Returns the cluster ID that a seed shows on a new connection, or rejects. The request has no token. */
  async identify(seed: Node): Promise<string> {
    const { reply } = await this.#transport.send(seed.endpoint, "", backgroundRequest("HEAD", "/v1/", true));
    if (reply.clusterId === undefined) throw new Error(`HTTP status ${reply.status} without a cluster ID`);
    return reply.clusterId;
  }

  /** Runs for each piece of a watch's stream, and throws if the stream must end. */
  checkStream(): void {
    this.seedCheck?.startIfDue();
    if (this.otherCluster !== undefined) throw this.#wrongCluster();
  }

  close(): void {
    this.#transport.close();
  }

  #heard(node: Node, request: Request, silent: boolean): void {
    this.discovery?.heard(node, request, silent);
    if (!request.exchange?.reply?.congested) this.seedCheck?.startIfDue();
  }

  #wrongCluster(): Failure {
    this.seedCheck?.suspect(); // The next vote may find that the addresses have been corrected.
    const problem = `the client's addresses lead to the cluster with ID ${this.otherCluster}, not ${this.#clusterId}`;
    const remedy = "correct the addresses; if the cluster was replaced, restart this program with the new cluster ID";
    return new Failure("wrong_cluster", `${problem}: ${remedy}`, 409);
  }

  /** Before a new connection carries a token, a discovered address must name the cluster, and a seed must not want TLS. */
  #probeFor(node: Node, token: string): Probe | undefined {
    if (!node.seed) {
      const expected = this.#clusterId ?? "";
      return ({ clusterId }) =>
        clusterId === expected
          ? undefined
          : new Failure("unavailable", "the address does not belong to this cluster", 0);
    }
    if (!token || node.endpoint.secure || node.closesConnections) return undefined;
    return ({ status, clusterId, keptFor }) => {
      // A TLS port answers plain HTTP with 400, and a proxy may redirect it.
      if (!clusterId && status >= 300 && status <= 400) return Failure.ofReply(status, "");
      node.closesConnections = keptFor === 0;
      return node.closesConnections ? new Failure("unavailable", "the connection was closed", 0) : undefined;
    };
  }

  #accept(node: Node, reply: Head): void {
    node.unchecked = false;
    this.#clusterId ??= reply.clusterId;
  }

  /** A token function that hangs must not hold its request's keys for good. */
  async #askForToken(source: () => string | Promise<string>, timeout: number): Promise<string> {
    let timer: NodeJS.Timeout | undefined;
    try {
      const token = source();
      if (typeof token === "string") return headerText("the token", token);
      const late = new Failure("unavailable", `the token function gave no token within ${timeout} ms`, 408);
      const expiry = new Promise<never>((_, reject) => (timer = setTimeout(reject, timeout, late)));
      return headerText("the token", await Promise.race([token, expiry]));
    } catch (error) {
      throw error instanceof Failure
        ? error
        : new Failure("unauthorized", `the token function failed: ${String(error)}`, 401);
    } finally {
      clearTimeout(timer);
    }
  }

  #headers(token: string): string {
    const clusterId = this.#clusterId ? `Seqsvr-Cluster-Id: ${this.#clusterId}\r\n` : "";
    return `Content-Type: application/json\r\n${clusterId}${token ? `Authorization: Bearer ${token}\r\n` : ""}`;
  }

  #unchecked(node: Node): Failure {
    const message = `${node.url.host} does not confirm the cluster ID: upgrade it, or make the proxy pass on the header Seqsvr-Cluster-Id`;
    node.unchecked = true;
    return new Failure("unsupported", message, this.seeds.every((seed) => seed.unchecked) ? 409 : 421);
  }
}

/** Returns undefined if the application has not chosen. */
function checkDiscovery(option: unknown, variable: string | undefined): boolean | undefined {
  if (typeof option === "boolean") return option;
  if (option !== undefined) throw invalid(`discovery has the type ${typeof option}: want a boolean`);
  if (variable === undefined) return undefined;
  if (variable !== "on" && variable !== "off") throw invalid(`SEQ_DISCOVERY is ${variable}: want on or off`);
  return variable === "on";
}

/** The default has no TLS, so it would expose the token of a cluster that has. */
function defaultUrl({ ca, cert }: TlsPaths): string {
  if (ca || cert) throw invalid("TLS is configured, but no address: set urls or SEQ_URLS to the nodes' https:// URLs");
  return "http://localhost:7180";
}

/** The errors do not quote the URL, because it may hold a password. */
function parseUrl(text: string, index: number): URL {
  const url = URL.parse(text);
  if (url?.protocol !== "http:" && url?.protocol !== "https:") {
    throw invalid(`URL ${index + 1} is invalid: want http://HOST:PORT or https://HOST:PORT`);
  }
  if (url.username || url.password || url.search || url.hash) {
    throw invalid(`URL ${index + 1} has credentials, a query or a fragment: give a token as the token option`);
  }
  return url;
}

function headerText(what: string, text: unknown): string {
  if (typeof text !== "string") throw invalid(`${what} has the type ${typeof text}: want a string`);
  const trimmed = text.trim();
  if (/[^ -~]/.test(trimmed)) throw invalid(`${what} has a character that is not printable ASCII`);
  return trimmed;
}
