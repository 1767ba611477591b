import type { SeqsvrError } from "./errors.js";

/** A name, or a uid. Give a uid above 2^53 as a bigint or a string. */
export type Key = string | number | bigint;

/** A sequence number. Give one above 2^53 as a bigint or a decimal string. */
export type Integer = bigint | number | string;

export interface ClientOptions {
  /** The HTTP addresses of several nodes. Default: `SEQ_URLS`, or else, without TLS files, `http://localhost:7180`. */
  urls?: string | readonly string[] | undefined;
  /** The token, or a function that is asked for it before each request. Default: `SEQ_TOKEN`. */
  token?: string | (() => string | Promise<string>) | undefined;
  /** A PEM file of trusted certificate authorities, reread when it changes. Default: `SEQ_CA`. */
  caFile?: string | undefined;
  /** A PEM file with the client certificate, reread when it changes. Default: `SEQ_CERT`. */
  certFile?: string | undefined;
  /** A PEM file with the client certificate's key. Default: `SEQ_KEY`. */
  keyFile?: string | undefined;
  /** Use only the cluster with this ID. Default: `SEQ_CLUSTER_ID`, or else the first cluster that answers. */
  clusterId?: string | undefined;
  /**
   * Whether to learn the other nodes from `urls`, and call them directly. Default: `SEQ_DISCOVERY`, which is `on` or
   * `off`. With neither, discovery is on, but it stays on loopback if all URLs are there and have no TLS.
   */
  discovery?: boolean | undefined;
  /** The milliseconds that a call may take, including retries. Default: 10,000. */
  timeout?: number | undefined;
  /** The least milliseconds of silence before another node is tried too. It grows with slow replies. Default: 700. */
  attemptTimeout?: number | undefined;
  /** Runs after each call, in the caller's async context. Its exceptions become process warnings. */
  onCall?: ((event: CallEvent) => unknown) | undefined;
}

export interface CallOptions {
  /** The milliseconds that this call may take, including retries. */
  timeout?: number | undefined;
  /** Ends this call, and no other, with an error of the kind `cancelled`. */
  signal?: AbortSignal | undefined;
}

export interface AllocOptions extends CallOptions {
  /** How many consecutive numbers to allocate. Default: 1. */
  count?: number | undefined;
  /** Text of 1 to 255 bytes. The same key and ID get the same numbers. Default: a random UUID. */
  requestId?: string | undefined;
}

export interface AdvanceOptions extends CallOptions {
  /** Advance the key only if it is unused, and declare no gap. */
  ifNone?: boolean | undefined;
}

export type IdKind = "snowflake" | "segment" | "timeslot" | "session" | "uuid4" | "uuid7";

export interface IdOptions extends CallOptions {
  /** How many IDs to generate, up to 10,000. Default: 1. */
  count?: number | undefined;
  /** The generator's name. IDs are unique within one kind, space and name. */
  name?: string | undefined;
  /** The space of names that holds the generator's counters. Default: `conv`. */
  space?: string | undefined;
  /** For `timeslot`: the message's time. Default: now. */
  time?: Date | undefined;
  /** For `session`: the message's conversation. */
  conversation?: string | undefined;
  /** For `segment`: the IDs are greater than this. */
  above?: Integer | undefined;
}

/**
 * A range of numbers that may never have been issued. Both ends are inclusive. A gap can also
 * contain issued numbers and their messages, so readers must read through it.
 */
export interface Gap {
  from: bigint;
  to: bigint;
}

export interface RecordedGap extends Gap {
  cause: string;
}

/** The numbers `first` to `last` of a key. */
export interface Allocation {
  key: string;
  first: bigint;
  last: bigint;
  count: number;
  /** The key's counter before this allocation. */
  prev: bigint;
  /** The gap that ends directly before `first`, if any. It can contain messages. */
  gap?: Gap;
  /** Whether an earlier attempt with the same request ID allocated these numbers. It may be this call's own. */
  replayed: boolean;
}

/** How far a reader is behind a key's counter. */
export interface Difference {
  key: string;
  last: bigint;
  current: bigint;
  /** How many numbers lie above `last`. Read whenever this is above 0, even if all lie in gaps. */
  missing: bigint;
  /**
   * How many of the missing numbers lie in gaps, or null if the gaps could not be read. Gaps may
   * contain issued numbers, so an unread count is exact only if this is 0.
   */
  inGaps: bigint | null;
  /** How far `last` exceeds the counter. Above 0, the reader has confused two keys or clusters. */
  ahead: bigint;
  /** Whether the counter is above 0 only because of a restore. */
  unused: boolean;
}

export interface Advanced {
  key: string;
  before: bigint;
  current: bigint;
  raised: boolean;
}

/** An ID with the fields that its kind has. */
export interface ParsedId {
  kind: IdKind;
  id: string;
  time?: Date;
  worker?: number;
  node?: number;
  sequence?: number;
  conversationType?: number;
  conversation?: number;
}

/** A key's latest number, or the reason why the watch has dropped the key. */
export type Update =
  { key: string; current: bigint; error?: undefined } | { key: string; current?: undefined; error: SeqsvrError };

export type Operation = "alloc" | "current" | "diff" | "gaps" | "advance" | "new_ids" | "parse_id";

/** A finished call, for tracing and metrics. */
export interface CallEvent {
  operation: Operation;
  /** Empty for the ID operations. */
  space: string;
  /** The number of keys. */
  keys: number;
  /** In milliseconds. */
  duration: number;
  /** The most attempts that any key took. */
  attempts: number;
  /** The error of the first key that failed. */
  error: SeqsvrError | undefined;
  // The client always sets the following fields. They are optional for programs that make their own events.
  /** HOST:PORT of the last attempt of the key that finished last. Empty if nothing was sent. */
  node?: string;
  /** The milliseconds until that key's first request was written, or the whole duration if none was. */
  queued?: number;
  /** The milliseconds that `node` reported in its last reply for that key. It is 0 below 10, and without a reply. */
  nodeTime?: number;
}
