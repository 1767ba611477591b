import { performance, setImmediate, setTimeout } from "./clock.js";
import { Connection, type Pool } from "./connection.js";
import type { Endpoint } from "./endpoint.js";
import { Exchange, type Probe, type Request, type Response } from "./exchange.js";
import type { Head } from "./head.js";
import { TlsFiles, type TlsPaths } from "./tlsfiles.js";
import { Failure } from "./wire.js";

/** The milliseconds for which a background request may go on connecting after the last call, plus two usual connects. */
const connectGrace = 200;

/** Sends HTTP requests over kept-alive connections. */
export class Transport implements Pool {
  closed = false;
  readonly #files: TlsFiles;
  readonly #connections = new Set<Connection>();
  /** The last connection of a list is used next, so that the surplus ones expire. */
  readonly #idle = new WeakMap<Endpoint, Connection[]>();
  /** When a call or a watch last began a request, and where that went. */
  #usedAt = 0;
  #used: Endpoint | undefined;

  constructor(paths: TlsPaths) {
    this.#files = new TlsFiles(paths);
  }

  /**
   * Rejects only with a Failure. `onStream` runs when a stream begins. A new connection must pass the `probe`.
   */
  send(
    endpoint: Endpoint,
    headers: string,
    request: Request,
    onStream?: (head: Head) => void,
    probe?: Probe,
    discovered = false,
  ): Promise<Response> {
    if (this.closed) return Promise.reject(new Failure("unavailable", "the client is closed", 0));
    if (request.signal?.aborted) return Promise.reject(new Failure("unavailable", "the request was cancelled", 0));
    const idle = request.ownConnection ? undefined : this.#take(endpoint);
    const connection = idle ?? this.#connect(endpoint, request, discovered);
    const exchange = new Exchange(connection, request, headers, onStream, idle ? undefined : probe);
    if (!request.background) {
      this.#usedAt = exchange.activeAt;
      this.#used = endpoint;
    }
    if (idle) exchange.connected();
    return exchange.done;
  }

  /**
   * Makes the next connections prefer the other addresses of a failed exchange's name. If no reply came, the
   * connections that were idle at the time have probably broken too, and each would cost an attempt to find out.
   * A broken connection tells of its own address only, but silence may come from a gateway that has dropped all.
   */
  leave({ connection: { endpoint, address }, activeAt, timedOut }: Exchange, unanswered: boolean): void {
    if (address !== undefined) endpoint.addresses.failed(address);
    for (const other of this.#connections) {
      if (other.user) continue;
      const sameAddress = other.endpoint === endpoint && other.address === address;
      const suspect = unanswered && other.idleSince <= activeAt && (timedOut || sameAddress);
      if (suspect || (sameAddress && endpoint.addresses.several)) other.close();
    }
  }

  /** Closes the present connections to an endpoint as soon as they are idle. */
  retire(endpoint: Endpoint): void {
    for (const connection of this.#connections) {
      if (connection.endpoint === endpoint) connection.retire();
    }
  }

  close(): void {
    this.closed = true;
    for (const connection of this.#connections) connection.close(new Error("the client is closed"));
  }

  keep(connection: Connection): void {
    const idle = this.#idle.get(connection.endpoint);
    if (idle) idle.push(connection);
    else this.#idle.set(connection.endpoint, [connection]);
  }

  forget(connection: Connection): void {
    this.#connections.delete(connection);
    const idle = this.#idle.get(connection.endpoint) ?? [];
    if (idle.includes(connection)) idle.splice(idle.indexOf(connection), 1);
  }

  #take(endpoint: Endpoint): Connection | undefined {
    const idle = this.#idle.get(endpoint);
    for (let connection; (connection = idle?.pop());) {
      // In a process that has just been thawed, the connection's timer may not have run yet.
      if (performance.now() < connection.expiresAt) return connection;
      connection.close();
    }
    return undefined;
  }

  #connect(endpoint: Endpoint, { background, ownConnection = false }: Request, discovered: boolean): Connection {
    const purpose = discovered ? "discovered" : background ? "check" : "call";
    const connection = new Connection(endpoint, purpose, this.#files, this);
    connection.retired = ownConnection;
    this.#connections.add(connection);
    if (background) this.#limitConnecting(connection);
    return connection;
  }

  /**
   * Node.js cannot exit during a lookup or a TCP handshake, and does not tell whether the program has other
   * work. So a background request stops connecting soon after the calls have stopped.
   */
  #limitConnecting(connection: Connection): void {
    const { endpoint } = connection;
    const started = performance.now();
    // The way to a new endpoint is probably as long as the way to the seed.
    const grace = connectGrace + 2 * (endpoint.connectTime ?? this.#used?.connectTime ?? 0);
    const review = () => {
      if (!connection.connecting || !connection.user) return;
      const now = performance.now();
      const left = this.#usedAt + grace - now;
      if (left > 0) return reviewAfter(left);
      if (connection.address !== undefined) endpoint.addresses.failed(connection.address);
      const step = connection.address === undefined ? "answer from DNS" : "connection";
      connection.close(new Error(`no ${step} within ${Math.round(now - started)} ms`));
    };
    // If the event loop was blocked, setImmediate lets the connection complete first.
    const reviewAfter = (delay: number) => void setTimeout(() => setImmediate(review), delay).unref();
    reviewAfter(grace);
  }
}
