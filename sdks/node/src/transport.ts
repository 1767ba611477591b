import { readFileSync, statSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import type { Socket } from "node:net";
import { createSecureContext, type SecureContext } from "node:tls";
import { Addresses } from "./addresses.js";
import { invalid } from "./check.js";
import { identify } from "./identify.js";
import { Failure } from "./wire.js";

/** A connection that has answered so recently is not broken, even if its node is slow on another. */
const recentMilliseconds = 600;

export interface TlsFiles {
  ca: string | undefined;
  cert: string | undefined;
  key: string | undefined;
}

export interface Request {
  method: "GET" | "POST";
  path: string;
  /**
   * Makes the body, or returns undefined if the request is no longer wanted. It runs only when the
   * connection is ready, so that a call which ends earlier is certain to have allocated nothing.
   */
  body: () => string | undefined;
  /** The milliseconds that the whole exchange may take, or the longest silence in a stream. */
  timeout: number;
  /** Runs whenever the timeout passes, also in a handshake, and can grant as much time again. */
  keepWaiting?: () => boolean;
  /** Whether another attempt has taken over. */
  overdue?: boolean;
  /** Takes a successful reply piece by piece. */
  stream?: (text: string) => void;
  signal?: AbortSignal;
  /** The IP address that the request went to. The transport sets it. */
  address?: string | undefined;
  /** Whether the reply says that work is queueing at the node. The transport sets it. */
  congested?: boolean;
  /** The fields of the header Seqsvr-Routes: map version, Set, its version, its preferred node. The transport sets it. */
  routes?: string[] | undefined;
  /** Fails the request at once. The transport sets it. */
  abort?: () => void;
}

export interface Reply {
  status: number;
  clusterId: string | undefined;
  text: string;
}

interface Options extends http.RequestOptions {
  /** Examines a new connection before the agent may use it. */
  examine?: ((socket: Socket, done: (error: Error | null) => void) => void) | undefined;
}

function examineConnections(agent: http.Agent): void {
  const connect = agent.createConnection.bind(agent);
  agent.createConnection = (options: Options, callback) => {
    if (!options.examine) return connect(options, callback);
    const socket = connect(options) as Socket;
    options.examine(socket, (error) => callback?.(error, socket));
    return undefined;
  };
}

/** Adds the likely cause to a connection's error. */
function explain({ code = "", message }: NodeJS.ErrnoException, awaitingReply: boolean): string {
  const text = message || code;
  if (/SELF_SIGNED|UNABLE_TO_GET_ISSUER|UNABLE_TO_VERIFY_LEAF|CERT_SIGNATURE_FAILURE|CERT_UNTRUSTED/.test(code)) {
    return `${text}: set caFile or SEQ_CA to the cluster's CA certificate`;
  }
  if (awaitingReply && /^(HPE_|ECONNRESET|EPIPE)/.test(code)) {
    return `no HTTP reply (${text}): check that the URL names the node's HTTP port`;
  }
  return text;
}

/** Sends HTTP requests over kept-alive connections. */
export class Transport {
  readonly #http = new http.Agent({ keepAlive: true, timeout: 60_000 });
  // A resumed TLS session would skip the check against a changed CA file.
  readonly #https = new https.Agent({ keepAlive: true, timeout: 60_000, maxCachedSessions: 0 });
  readonly #addresses = new Map<string, Addresses>();
  readonly #files: TlsFiles;
  /** The connections that the agents do not have yet. */
  readonly #unidentified = new Set<Socket>();
  readonly #answeredAt = new WeakMap<Socket, number>();
  #closed = false;
  #version = "";
  #context: SecureContext | undefined;

  constructor(files: TlsFiles) {
    if (!files.cert !== !files.key) throw invalid("a client certificate needs both certFile and keyFile");
    this.#files = files;
    try {
      if (files.ca || files.cert) this.#loadTls();
    } catch (error) {
      throw invalid(`cannot load the TLS files: ${(error as Error).message}`);
    }
    const connect = this.#https.createConnection.bind(this.#https);
    this.#https.createConnection = (options, callback) => {
      try {
        if (this.#context) this.#loadTls();
      } catch {
        // A rotation may have replaced only some of the files so far. The next connection tries again.
      }
      return connect({ ...options, secureContext: this.#context } as https.RequestOptions, callback);
    };
    examineConnections(this.#http);
    examineConnections(this.#https);
  }

  /** Rejects only with a Failure. `onStream` runs when a stream begins. A new connection must show any `clusterId`. */
  send(
    url: URL,
    headers: http.OutgoingHttpHeaders,
    request: Request,
    onStream: (reply: Reply) => void,
    clusterId?: string,
  ): Promise<Reply> {
    if (this.#closed) return Promise.reject(new Failure("unavailable", "the client is closed", 0));
    const { body, stream, timeout } = request;
    const secure = url.protocol === "https:";
    const hostname = url.hostname.replace(/^\[|\]$/g, ""); // an IPv6 address has brackets only in a URL
    const prefix = url.pathname.replace(/\/+$/, "");
    return new Promise((resolve, reject) => {
      let fresh: Socket | undefined;
      const examine: Options["examine"] = (socket, done) => {
        fresh = socket;
        this.#unidentified.add(socket);
        identify(socket, url.host, clusterId ?? "", (error) => {
          fresh = undefined;
          this.#unidentified.delete(socket);
          done(error);
        });
      };
      const options: Options = {
        agent: secure ? this.#https : this.#http,
        hostname,
        port: url.port,
        path: prefix + request.path,
        method: request.method,
        lookup: this.#addressesOf(url).resolver((address) => (request.address = address)),
        headers,
        signal: request.signal,
        examine: clusterId === undefined ? undefined : examine,
      };
      const outgoing = (secure ? https : http).request(options);
      let sent = false;
      let answered = false;
      let failed = false;
      let heard = 0;
      const fail = (error: NodeJS.ErrnoException) => {
        failed = true;
        clearTimeout(timer);
        outgoing.destroy();
        fresh?.destroy();
        reject(new Failure("unavailable", explain(error, sent && !answered), 0, sent));
      };
      // If the event loop was blocked, the reply may be waiting unread. setImmediate lets it in first.
      const timer = setTimeout(() => {
        const before = heard;
        setImmediate(() => {
          if (heard !== before || failed) return;
          const socket = fresh ?? outgoing.socket;
          // A pending TCP connect has cost the node nothing, and would keep the process alive.
          if (!socket || socket.connecting || !request.keepWaiting?.()) {
            return fail(new Error(`no reply within ${timeout} ms`));
          }
          // From now on, only the calls' own timers keep the process alive.
          timer.refresh().unref();
          socket.unref();
        });
      }, timeout);
      const write = () => {
        if (outgoing.destroyed) return;
        request.address = outgoing.socket?.remoteAddress;
        const content = body();
        sent = content !== undefined;
        if (!sent) {
          // The agent keeps a connection only after a complete exchange.
          outgoing.method = "HEAD";
          outgoing.path = `${prefix}/v1/`;
        }
        outgoing.end(content);
      };
      request.abort = () => fail(new Error("an earlier attempt was answered first"));
      outgoing.on("error", fail);
      outgoing.on("socket", (socket) => {
        if (socket.connecting) socket.once(secure ? "secureConnect" : "connect", write);
        else write();
      });
      outgoing.on("response", (incoming) => {
        answered = true;
        this.#answeredAt.set(incoming.socket, performance.now());
        // The agent would use this connection next, although the client has left its address.
        if (sent && request.overdue && this.#addressesOf(url).several) outgoing.shouldKeepAlive = false;
        request.congested = incoming.headers["seqsvr-congested"] === "1";
        request.routes = (incoming.headers["seqsvr-routes"] as string | undefined)?.split(" ");
        const replyId = incoming.headers["seqsvr-cluster-id"] as string | undefined;
        const reply = { status: incoming.statusCode ?? 0, clusterId: replyId, text: "" };
        const streaming = stream !== undefined && reply.status === 200;
        if (streaming) onStream(reply);
        incoming.setEncoding("utf8").on("error", fail);
        incoming.on("data", (text: string) => {
          if (!streaming) {
            reply.text += text;
            return;
          }
          heard++;
          timer.refresh();
          try {
            stream(text);
          } catch {
            fail(new Error("the stream is malformed"));
          }
        });
        incoming.on("end", () => {
          heard++;
          clearTimeout(timer);
          if (sent) resolve(reply);
          else reject(new Failure("unavailable", "the calls have ended", 408));
        });
      });
    });
  }

  /**
   * Makes the next connections prefer the name's other addresses. If the address was `silent`, its
   * idle connections have probably broken too, and each would cost a timeout to find out.
   */
  leave(url: URL, address: string | undefined, silent: boolean): void {
    if (address === undefined) return;
    const addresses = this.#addressesOf(url);
    addresses.failed(address);
    if (!silent && !addresses.several) return;
    const secure = url.protocol === "https:";
    const port = Number(url.port || (secure ? 443 : 80));
    for (const socket of Object.values((secure ? this.#https : this.#http).freeSockets).flat()) {
      if (socket?.remoteAddress !== address || socket.remotePort !== port) continue;
      const stale = performance.now() - (this.#answeredAt.get(socket) ?? -Infinity) >= recentMilliseconds;
      if (stale || addresses.several) socket.destroy();
    }
  }

  close(): void {
    this.#closed = true;
    for (const socket of this.#unidentified) socket.destroy();
    this.#http.destroy();
    this.#https.destroy();
  }

  #addressesOf(url: URL): Addresses {
    const addresses = this.#addresses.get(url.host) ?? new Addresses();
    this.#addresses.set(url.host, addresses);
    return addresses;
  }

  #loadTls(): void {
    const paths = [this.#files.ca, this.#files.cert, this.#files.key];
    const stats = paths.map((path) => (path ? statSync(path) : undefined));
    const version = stats.map((stat) => `${stat?.ino} ${stat?.mtimeMs} ${stat?.size}`).join();
    if (version === this.#version) return;
    const [ca, cert, key] = paths.map((path) => (path ? readFileSync(path) : undefined));
    if (ca && !ca.includes("-----END CERTIFICATE-----")) throw new Error(`${this.#files.ca} has no PEM certificate`);
    this.#context = createSecureContext({ ca, cert, key });
    this.#version = version;
  }
}
