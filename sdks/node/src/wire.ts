// The JSON of the HTTP API. Sequence numbers travel as strings, because JSON.parse would round them.
import { withoutStack } from "./errors.js";
import type { Advanced, Allocation, Difference, Gap, IdKind, Operation, ParsedId, RecordedGap } from "./types.js";

/** Nodes accept bodies of 256 KiB. The rest is left for the fields that the keys have in common. */
export const maxKeyListBytes = 200_000;
/** The longest that a node may work on a request, in milliseconds. */
export const maxNodeTimeout = 5000;

/** The checked arguments for one key of a call, or for a call of an ID operation. */
export interface Arguments {
  /** For the ID operations, the path below /v1/ids/. */
  key: string;
  count?: number;
  requestId?: string;
  /** Whether the client made the request ID. */
  generatedId?: boolean;
  last?: bigint;
  /** The body fields that all keys of a request have in common. */
  shared?: Record<string, unknown>;
}

/** One key of a request. */
interface Item {
  readonly operation: Operation;
  readonly space: string;
  readonly args: Arguments;
}

export interface Problem {
  status: number;
  kind: string;
  detail: string;
  remedy?: string;
  may_have_allocated?: boolean;
  overloaded?: boolean;
  set_down?: string;
}

interface Range {
  from: string;
  to: string;
}

/** The fields of all operations' results. */
export interface Result {
  error?: Problem;
  key: string;
  first: string;
  count: string;
  prev: string;
  replayed: boolean;
  hole?: Range;
  current: string;
  last: string;
  missing: string;
  in_holes: string;
  ahead?: string;
  unused?: boolean;
  before: string;
  raised: boolean;
  gaps: (Range & { cause: string })[];
  ids: { id: string }[];
  kind: IdKind;
  id?: string;
  time?: string;
  conversation_type?: number;
}

export function hasKeys(operation: Operation): boolean {
  return operation !== "new_ids" && operation !== "parse_id";
}

export function writes(operation: Operation): boolean {
  return operation === "alloc" || operation === "advance";
}

export function pathOf({ operation, args }: Item): string {
  return hasKeys(operation) ? `/v1/${operation}?numbers=string` : `/v1/ids/${args.key}`;
}

/** An upper bound of the bytes that an entry adds to a body: an escaped UTF-16 unit takes six. */
export function sizeOf({ args }: Item): number {
  return 6 * (args.key.length + (args.requestId?.length ?? 0)) + 32;
}

/** Encodes entries that agree with `head`. */
export function encode(head: Item, entries: Item[], nodeTimeout: number): string {
  const { operation, space, args } = head;
  if (!hasKeys(operation)) return args.shared ? JSON.stringify(args.shared) : "";
  const body: Record<string, unknown> = { space, keys: entries.map((e) => e.args.key), ...args.shared };
  body.partial = true;
  body.timeout_ms = Math.min(maxNodeTimeout, Math.ceil(nodeTimeout));
  if (operation === "alloc") {
    body.request_ids = entries.map((e) => e.args.requestId);
    if (entries.every((e) => e.args.count === args.count)) body.n = args.count;
    else body.counts = entries.map((e) => e.args.count);
  }
  if (operation === "diff") body.last = entries.map((e) => String(e.args.last));
  return JSON.stringify(body);
}

function gap({ from, to }: Range): Gap {
  return { from: BigInt(from), to: BigInt(to) };
}

/** Each decoder throws if a result lacks its fields. */
export const decoders: Record<Operation, (result: Result) => unknown> = {
  alloc(r): Allocation {
    const first = BigInt(r.first);
    const last = r.count === "1" ? first : first + BigInt(r.count) - 1n;
    const allocation = { key: r.key, first, last, count: Number(r.count), prev: BigInt(r.prev), replayed: r.replayed };
    return r.hole ? { ...allocation, gap: gap(r.hole) } : allocation;
  },
  current: (r): bigint => BigInt(r.current),
  diff: (r): Difference => ({
    key: r.key,
    last: BigInt(r.last),
    current: BigInt(r.current),
    missing: BigInt(r.missing),
    inGaps: BigInt(r.in_holes) < 0n ? null : BigInt(r.in_holes),
    ahead: BigInt(r.ahead ?? 0),
    unused: r.unused ?? false,
  }),
  gaps: (r): RecordedGap[] => r.gaps.map((g) => ({ ...gap(g), cause: g.cause })),
  advance: (r): Advanced => ({ key: r.key, before: BigInt(r.before), current: BigInt(r.current), raised: r.raised }),
  new_ids: (r): string[] => r.ids.map(({ id }) => id),
  parse_id({ id, time, conversation_type, ...fields }): ParsedId {
    if (id === undefined) throw new TypeError("the reply has no ID");
    const parsed: ParsedId = { ...fields, id };
    if (time) parsed.time = new Date(time);
    if (conversation_type !== undefined) parsed.conversationType = conversation_type;
    return parsed;
  },
};

/** Why an attempt failed, for the whole request or for one key. */
export class Failure extends Error {
  /** Whether the node asks the client to send less. */
  overloaded = false;
  /** Whether the node reports that the key's Set is down. */
  setDown = false;

  constructor(
    readonly kind: string,
    message: string,
    /** The HTTP status, or 0 if no usable reply came. */
    readonly status: number,
    /** Whether the attempt may have taken effect. */
    readonly uncertain = false,
  ) {
    super(message);
  }

  static of({ kind, detail, remedy, status, may_have_allocated, overloaded, set_down }: Problem): Failure {
    const message = remedy ? `${detail} (${remedy})` : detail;
    const failure = withoutStack(() => new Failure(kind, message, status, may_have_allocated));
    failure.overloaded = Boolean(overloaded);
    failure.setDown = Boolean(set_down);
    return failure;
  }

  /** Reads an error reply. A body that is not seqsvr's stays out of the message, as it may echo the token. */
  static ofReply(status: number, text: string): Failure {
    try {
      const problem = JSON.parse(text) as Problem;
      if (typeof problem.kind === "string" && typeof problem.detail === "string") {
        return Failure.of({ ...problem, status });
      }
    } catch {
      // A proxy has answered.
    }
    const kind = status === 401 || status === 403 ? "unauthorized" : "unexpected_reply";
    const remedy = status === 400 ? "use https:// if the node has TLS" : "check the URL";
    return new Failure(kind, `HTTP status ${status} without a seqsvr error: ${remedy}`, status, status >= 500);
  }

  /** Whether no node of this cluster has answered. */
  get silent(): boolean {
    return this.status === 0 || this.status === 421;
  }

  get retryable(): boolean {
    return this.status >= 500 || [0, 408, 421, 429].includes(this.status);
  }
}
