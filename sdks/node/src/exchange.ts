import { StringDecoder } from "node:string_decoder";
import { clearTimeout, performance, setImmediate, setTimeout } from "./clock.js";
import type { Connection, User } from "./connection.js";
import { type Head, MalformedReply } from "./head.js";
import { Parser, type Receiver } from "./parser.js";
import { Failure } from "./wire.js";

/** No reply of a node comes near this size. A stream has no end, so only its lines are limited. */
const maxReplyBytes = 32 * 1024 * 1024;
/** Some firewalls refuse a request without a User-Agent, and a proxy may compress a reply by default. */
const commonHeaders = "User-Agent: seqsvr-node\r\nAccept-Encoding: identity\r\n";

export interface Request {
  method: "GET" | "HEAD" | "POST";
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
  /** Whether no call or watch waits for the request. */
  background?: boolean;
  /** Whether the request needs a new connection, which is closed afterwards. */
  ownConnection?: boolean;
  /** Takes a successful reply piece by piece. */
  stream?: (text: string) => void;
  signal?: AbortSignal;
  /** The request's progress, which the transport sets. */
  exchange?: Exchange;
}

/** Judges the reply to a HEAD request without credentials, and returns why the connection must not be used. */
export type Probe = (head: Head) => Failure | undefined;

export interface Response {
  reply: Head;
  /** The body, unless it was streamed. */
  text: string;
}

/** Sends one request on a connection, and reads the reply. */
export class Exchange implements User, Receiver {
  /** Rejects only with a Failure. */
  readonly done: Promise<Response>;
  /** The reply's head, once it has arrived. */
  reply: Head | undefined;
  /** When the exchange began, wrote its request, or last heard from its stream. */
  activeAt = performance.now();
  /** Whether a whole timeout has passed in silence. */
  timedOut = false;
  readonly #resolve: (response: Response) => void;
  readonly #reject: (failure: Failure) => void;
  #parser: Parser | undefined;
  #sent = false;
  #ended = false;
  #text = "";
  #bytes = 0;
  #decoder: StringDecoder | undefined;
  /** Set once a stream has begun. */
  #stream: Request["stream"];
  readonly #timer: NodeJS.Timeout;
  readonly #onAbort: (() => void) | undefined;

  constructor(
    readonly connection: Connection,
    private readonly request: Request,
    /** The header lines, each with its line end. */
    private readonly headers: string,
    private readonly onStream: ((head: Head) => void) | undefined,
    /** What the peer must pass before it gets the request and its token. */
    private probe: Probe | undefined,
  ) {
    ({ promise: this.done, resolve: this.#resolve, reject: this.#reject } = Promise.withResolvers<Response>());
    connection.user = request.exchange = this;
    // The calls' own timers keep the process alive, but a watch has none.
    this.#timer = setTimeout(() => this.#onTimeout(), request.timeout);
    if (!request.stream) this.#timer.unref();
    if (request.signal) {
      this.#onAbort = () => this.fail("the request was cancelled");
      request.signal.addEventListener("abort", this.#onAbort);
    }
  }

  connected(): void {
    if (this.probe) return this.#write("HEAD", "/v1/", "", "");
    const { method, path, body } = this.request;
    const content = body();
    if (content === undefined) {
      this.#end();
      this.connection.release(Infinity);
      return this.#reject(new Failure("unavailable", "the calls have ended", 408));
    }
    this.#sent = true;
    this.activeAt = performance.now();
    this.#write(method, path, this.headers, content);
  }

  received(bytes: Buffer): void {
    const parser = this.#parser;
    try {
      if (!parser) throw new MalformedReply("the peer has sent bytes before the request");
      this.#bytes += bytes.length;
      if (!this.#stream && this.#bytes > maxReplyBytes) throw new MalformedReply("the reply is too long");
      if (parser.feed(bytes) && !this.#ended) this.#complete(!parser.surplus);
    } catch (error) {
      this.closed(error as Error);
    }
  }

  head(head: Head): void {
    if (this.probe) {
      const failure = this.probe(head);
      if (failure) this.#endWith(failure);
      return;
    }
    this.reply = head;
    if (!this.request.stream || head.status !== 200) return;
    this.#stream = this.request.stream;
    this.#restartWait();
    this.onStream?.(head);
  }

  body(bytes: Buffer): void {
    if (this.#ended) return;
    if (!this.#stream) {
      this.#text += bytes.length === this.reply?.length ? bytes.toString() : this.#decode(bytes);
      return;
    }
    this.#restartWait();
    try {
      this.#stream(this.#decode(bytes));
    } catch (error) {
      this.fail(error instanceof MalformedReply ? error.message : "the stream is malformed");
    }
  }

  closed(error?: Error): void {
    if (!error && this.#parser?.endsAtClose) return this.#complete(false);
    this.fail(explain(error, this.#sent && !this.reply));
  }

  /** Ends the exchange at once, and closes its connection. */
  fail(message: string): void {
    this.#endWith(new Failure("unavailable", message, 0, this.#sent));
  }

  #endWith(failure: Failure): void {
    if (this.#ended) return;
    this.#end();
    this.connection.close();
    this.#reject(failure);
  }

  /** A stream times out only after a silence. */
  #restartWait(): void {
    this.activeAt = performance.now();
    this.#timer.refresh();
  }

  /** A piece may end within a character. */
  #decode(piece: Buffer): string {
    return (this.#decoder ??= new StringDecoder()).write(piece);
  }

  #write(method: string, path: string, headers: string, content: string): void {
    const { socket, endpoint } = this.connection;
    const length = method === "POST" ? `Content-Length: ${Buffer.byteLength(content)}\r\n` : "";
    this.#parser = new Parser(this, method === "HEAD");
    const start = `${method} ${endpoint.prefix}${path} HTTP/1.1\r\nHost: ${endpoint.host}\r\n`;
    socket.write(`${start}${commonHeaders}${headers}${length}\r\n${content}`);
  }

  #complete(inStep: boolean): void {
    const { connection, reply } = this;
    if (!reply) {
      // The peer has passed the probe.
      if (!inStep) throw new MalformedReply("the reply to HEAD has a body");
      this.probe = undefined;
      return this.connected();
    }
    this.#end();
    // The next request would take this connection, although the client has left its address.
    const left = this.request.overdue && connection.endpoint.addresses.several;
    // A peer that refuses a request early may not read the rest of it.
    const reusable = inStep && !left && connection.socket.writableLength === 0;
    connection.release(reusable ? reply.keptFor : 0);
    this.#resolve({ reply, text: this.#text });
  }

  #end(): void {
    this.#ended = true;
    this.connection.user = undefined;
    clearTimeout(this.#timer);
    if (this.#onAbort) this.request.signal?.removeEventListener("abort", this.#onAbort);
  }

  /** If the event loop was blocked, the reply may be waiting unread. setImmediate lets it in first. */
  #onTimeout(): void {
    const before = this.#stream && this.activeAt;
    setImmediate(() => {
      if (this.#ended || (this.#stream && this.activeAt !== before)) return;
      this.timedOut = true;
      // A pending TCP connect has cost the node nothing, and would keep the process alive.
      if (!this.connection.connecting && this.request.keepWaiting?.()) this.#timer.refresh();
      else this.fail(`no reply within ${this.request.timeout} ms`);
    });
  }
}

/** Adds the likely cause to a connection's error. */
function explain(error: NodeJS.ErrnoException | undefined, awaitingReply: boolean): string {
  const code = error?.code ?? "";
  const text = error ? error.message || code : "the connection was closed";
  if (/SELF_SIGNED|UNABLE_TO_GET_ISSUER|UNABLE_TO_VERIFY_LEAF|CERT_SIGNATURE_FAILURE|CERT_UNTRUSTED/.test(code)) {
    return `${text}: set caFile or SEQ_CA to the cluster's CA certificate`;
  }
  if (awaitingReply && (!error || error instanceof MalformedReply || code === "ECONNRESET" || code === "EPIPE")) {
    return `no HTTP reply (${text}): check that the URL names the node's HTTP port`;
  }
  return text;
}
