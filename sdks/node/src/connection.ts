import net, { type Socket } from "node:net";
import tls from "node:tls";
import type { Purpose } from "./addresses.js";
import { clearTimeout, performance, setTimeout } from "./clock.js";
import type { Endpoint } from "./endpoint.js";
import type { TlsFiles } from "./tlsfiles.js";

/** How long a connection may be idle, in milliseconds. */
const maxIdleTime = 60_000;
/** A request must not cross the peer's closing of the connection, so the client closes it so much earlier. */
const closingMargin = 1000;

/** The exchange that has a connection to itself. */
export interface User {
  connected(): void;
  received(bytes: Buffer): void;
  /** The connection has ended, in an orderly way if there is no error. */
  closed(error?: Error): void;
}

export interface Pool {
  keep(connection: Connection): void;
  forget(connection: Connection): void;
}

/** One socket, which serves one exchange at a time. Once TCP has connected, it does not keep the process alive. */
export class Connection {
  readonly socket: Socket;
  /** Undefined while the connection is idle. */
  user: User | undefined;
  /** The peer's IP address, as soon as it is known. */
  address: string | undefined;
  /** Whether the lookup or the TCP handshake is still under way. */
  connecting = true;
  /** Whether the connection is closed after its present exchange. */
  retired = false;
  idleSince = 0;
  expiresAt = 0;
  #expiry: NodeJS.Timeout | undefined;
  readonly #closer = new AbortController();
  #closed = false;

  constructor(
    readonly endpoint: Endpoint,
    purpose: Purpose,
    files: TlsFiles,
    private readonly pool: Pool,
  ) {
    const { hostname: host, port, secure, addresses } = endpoint;
    const started = performance.now();
    const lookup = addresses.resolver(purpose, this.#closer.signal, (address) => (this.address = address));
    if (net.isIP(host)) this.address = host;
    const servername = net.isIP(host) ? undefined : host;
    const options = { host, port, lookup };
    // No TLS session is resumed, because that would skip the check against a changed CA file.
    const socket = secure
      ? tls.connect({ ...options, servername, secureContext: files.context() })
      : net.connect(options);
    this.socket = socket;
    socket.once("connect", () => {
      this.connecting = false;
      this.address = endpoint.connectedTo = socket.remoteAddress;
      endpoint.connectTime = Math.min(endpoint.connectTime ?? Infinity, performance.now() - started);
      socket.setNoDelay(true).setKeepAlive(true, 1000).unref();
    });
    socket.once(secure ? "secureConnect" : "connect", () => this.user?.connected());
    socket.on("data", (bytes: Buffer) => this.#read(bytes));
    socket.on("error", (error: Error) => this.close(error));
    socket.on("end", () => this.close());
    socket.on("close", () => this.close());
  }

  /** Ends an exchange. The peer keeps the connection for the given milliseconds. */
  release(keptFor: number): void {
    this.user = undefined;
    const idleTime = Math.min(keptFor - closingMargin, maxIdleTime);
    if (this.retired || this.#closed || idleTime <= 0) return this.close();
    this.idleSince = performance.now();
    if (this.idleSince + idleTime < this.expiresAt) this.#stopExpiry();
    this.expiresAt = this.idleSince + idleTime;
    this.#expiry ??= setTimeout(() => this.#expire(), idleTime).unref();
    this.pool.keep(this);
  }

  /** Closes the connection as soon as it is idle. */
  retire(): void {
    this.retired = true;
    if (!this.user) this.close();
  }

  close(error?: Error): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#stopExpiry();
    this.socket.destroy();
    if (this.connecting) this.#closer.abort();
    this.pool.forget(this);
    this.user?.closed(error);
  }

  #read(bytes: Buffer): void {
    // Bytes on an idle connection answer no request. Some proxies send a 408 before they close it.
    if (this.user) this.user.received(bytes);
    else this.close();
  }

  /** The timer is not moved for each request, so it may fire early. */
  #expire(): void {
    this.#expiry = undefined;
    if (this.user) return;
    const left = this.expiresAt - performance.now();
    if (left <= 0) this.close();
    else this.#expiry = setTimeout(() => this.#expire(), left).unref();
  }

  #stopExpiry(): void {
    clearTimeout(this.#expiry);
    this.#expiry = undefined;
  }
}
