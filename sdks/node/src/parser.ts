// Reads HTTP/1.1 replies (RFC 9112), from nodes and from the proxies before them.

/** The most bytes in a head, in a chunk's size line, or in a trailer. */
const maxHeadBytes = 64 * 1024;
const statusLine = /^HTTP\/1\.[01] [1-9]\d\d[ \r]/;
const knownField = /\r\n(content-length|transfer-encoding|connection|keep-alive|server-timing|seqsvr-[a-z-]+):(.*)/gi;
const nothing = Buffer.alloc(0);

/** The parts of a reply's head that the client uses. */
export class Head {
  clusterId: string | undefined;
  /** Whether work is queueing at the node. */
  congested = false;
  /** The fields of Seqsvr-Routes: the map's version, the Set, its version and its preferred node. */
  routes: string[] | undefined;
  /** The milliseconds that the node took, or 0 if it has not said so. */
  nodeTime = 0;
  /** The milliseconds for which the peer keeps the connection after this reply. */
  keptFor = Infinity;

  constructor(readonly status: number) {}
}

export interface Receiver {
  head(head: Head): void;
  /** The bytes are valid only until the method returns. */
  body(bytes: Buffer): void;
}

export class MalformedReply extends Error {}

type State = "head" | "body" | "size" | "chunk" | "chunkEnd" | "trailer" | "untilClose" | "done";

/** Parses one reply, which may arrive in pieces of any size. */
export class Parser {
  /** Whether more bytes have followed the reply, so that the connection is out of step. */
  surplus = false;
  #state: State = "head";
  /** The start of an incomplete head or line. */
  #rest: Buffer = nothing;
  /** The bytes that are still to come of the body or of the chunk. */
  #left = 0;

  constructor(
    private readonly receiver: Receiver,
    /** Whether the request was a HEAD, whose reply has no body whatever its fields say. */
    private readonly headOnly: boolean,
  ) {}

  /** Whether the end of the connection is also the proper end of the reply. */
  get endsAtClose(): boolean {
    return this.#state === "untilClose";
  }

  /** Reports whether the reply is complete, or throws a MalformedReply. */
  feed(piece: Buffer): boolean {
    const bytes = this.#rest.length > 0 ? Buffer.concat([this.#rest, piece]) : piece;
    this.#rest = nothing;
    let at = 0;
    while (at < bytes.length && this.#state !== "done") {
      const counted = this.#state === "body" || this.#state === "chunk" || this.#state === "untilClose";
      at = counted ? this.#readBody(bytes, at) : this.#readText(bytes, at);
    }
    this.surplus = at < bytes.length;
    return this.#state === "done";
  }

  #readBody(bytes: Buffer, at: number): number {
    const end = Math.min(bytes.length, at + this.#left);
    this.#left -= end - at;
    if (this.#left === 0) this.#state = this.#state === "chunk" ? "chunkEnd" : "done";
    this.receiver.body(bytes.subarray(at, end));
    return end;
  }

  #readText(bytes: Buffer, at: number): number {
    const isHead = this.#state === "head";
    const end = bytes.indexOf(isHead ? "\r\n\r\n" : "\r\n", at, "latin1");
    if ((end < 0 ? bytes.length : end) - at > maxHeadBytes) throw new MalformedReply("a header is too long");
    if (end < 0) {
      // A server of another protocol may never send an empty line.
      if (isHead && !"HTTP/1.".startsWith(bytes.toString("latin1", at, at + 7))) throw notHttp();
      this.#rest = Buffer.from(bytes.subarray(at));
      return bytes.length;
    }
    if (isHead) this.#readHead(bytes.toString("latin1", at, end + 2));
    else this.#readLine(bytes.toString("latin1", at, end));
    return end + (isHead ? 4 : 2);
  }

  #readLine(line: string): void {
    if (this.#state === "trailer") {
      if (line === "") this.#state = "done";
    } else if (this.#state === "chunkEnd" && line === "") {
      this.#state = "size";
    } else if (this.#state === "size" && /^[\da-f]{1,16}[ \t]*(;|$)/i.test(line)) {
      this.#left = parseInt(line, 16);
      this.#state = this.#left > 0 ? "chunk" : "trailer";
    } else {
      throw new MalformedReply("a chunk is malformed");
    }
  }

  #readHead(text: string): void {
    if (!statusLine.test(text)) throw notHttp();
    const head = new Head(Number(text.slice(9, 12)));
    if (head.status === 101) throw notHttp();
    if (head.status < 200) return; // The final reply follows.
    let length: number | undefined;
    let coding = "";
    let connection = "";
    knownField.lastIndex = 0;
    for (let field; (field = knownField.exec(text));) {
      const value = field[2]?.trim() ?? "";
      switch (field[1]?.toLowerCase()) {
        case "content-length":
          if (!/^\d{1,15}$/.test(value) || (length ?? +value) !== +value) {
            throw new MalformedReply("the length is malformed");
          }
          length = Number(value);
          break;
        case "transfer-encoding":
          coding += value.toLowerCase();
          break;
        case "connection":
          connection += `,${value}`;
          break;
        case "keep-alive":
          head.keptFor = 1000 * Number(/\btimeout=(\d+)/i.exec(value)?.[1] ?? Infinity);
          break;
        case "server-timing":
          head.nodeTime ||= nodeTimeIn(value);
          break;
        case "seqsvr-cluster-id":
          head.clusterId = value || undefined;
          break;
        case "seqsvr-congested":
          head.congested = value === "1";
          break;
        case "seqsvr-routes":
          head.routes = value.split(" ");
      }
    }
    if (this.headOnly || head.status === 204 || head.status === 304) {
      this.#state = "done";
    } else if (coding !== "") {
      if (coding !== "chunked") throw new MalformedReply("the transfer coding is unknown");
      this.#state = "size";
    } else {
      this.#left = length ?? Infinity;
      this.#state = length === undefined ? "untilClose" : length > 0 ? "body" : "done";
    }
    const closes = /\bclose\b/i.test(connection) || (text[7] === "0" && !/\bkeep-alive\b/i.test(connection));
    if (closes || this.endsAtClose) head.keptFor = 0;
    this.receiver.head(head);
  }
}

function notHttp(): MalformedReply {
  return new MalformedReply("the peer speaks another protocol");
}

/** Returns the duration of the metric `seqsvr` in a Server-Timing field, or 0. */
function nodeTimeIn(field: string): number {
  // The quoted description of a proxy's metric may contain anything.
  const plain = field.replace(/"((?:[^"\\]|\\.)*)"/g, (_, text: string) => (/^[\d.]+$/.test(text) ? text : "_"));
  const metric = plain.split(",").find((text) => /^\s*seqsvr\s*;/.test(text)) ?? "";
  return Number(/;\s*dur\s*=\s*(\d{1,12}(?:\.\d+)?)\s*(?:;|$)/i.exec(metric)?.[1] ?? 0);
}
