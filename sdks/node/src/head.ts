const statusLine = /^HTTP\/1\.[01] [1-9]\d\d[ \r]/;
const knownField = /\r\n(content-length|transfer-encoding|connection|keep-alive|server-timing|seqsvr-[a-z-]+):(.*)/gi;

export class MalformedReply extends Error {}

/** The parts of a reply's head that the client uses. */
export class Head {
  clusterId: string | undefined;
  /** Whether work is queueing at the node. */
  congested = false;
  /** The fields of Seqsvr-Routes: the map's version, the Set, its version and its preferred node. */
  routes: string[] | undefined;
  /** For a stream, the time of the cluster's latest restore. */
  restored = 0;
  /** The milliseconds that the node took, or 0 if it has not said so. */
  nodeTime = 0;
  /** The milliseconds for which the peer keeps the connection after this reply. */
  keptFor = Infinity;
  /** The body's length in bytes. It is undefined if the body is chunked, or ends with the connection. */
  length: number | undefined;
  chunked = false;

  constructor(readonly status: number) {}
}

/** Parses a status line and its fields. */
export function parseHead(text: string): Head {
  if (!statusLine.test(text)) throw notHttp();
  const head = new Head(Number(text.slice(9, 12)));
  if (head.status === 101) throw notHttp();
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
      case "seqsvr-restored":
        head.restored = Number(value) || 0;
        break;
      case "seqsvr-routes":
        head.routes = value.split(" ");
    }
  }
  if (coding !== "" && coding !== "chunked") throw new MalformedReply("the transfer coding is unknown");
  head.chunked = coding !== "";
  head.length = head.chunked ? undefined : length;
  if (/\bclose\b/i.test(connection) || (text[7] === "0" && !/\bkeep-alive\b/i.test(connection))) head.keptFor = 0;
  return head;
}

export function notHttp(): MalformedReply {
  return new MalformedReply("the peer speaks another protocol");
}

/** Returns the duration of the metric `seqsvr` in a Server-Timing field, or 0. */
function nodeTimeIn(field: string): number {
  // The quoted description of a proxy's metric may contain anything.
  const plain = field.replace(/"((?:[^"\\]|\\.)*)"/g, (_, text: string) => (/^[\d.]+$/.test(text) ? text : "_"));
  const metric = plain.split(",").find((text) => /^\s*seqsvr\s*;/.test(text)) ?? "";
  return Number(/;\s*dur\s*=\s*(\d{1,12}(?:\.\d+)?)\s*(?:;|$)/i.exec(metric)?.[1] ?? 0);
}
