/** Where the time of one key has gone. Times are in milliseconds. */
export interface Timeline {
  readonly attempts: number;
  /** When the key's first request was written, or undefined if none was. */
  readonly firstSentAt: number | undefined;
  /** HOST:PORT of the last attempt, or of an overdue one that has brought the result. */
  readonly node: string;
  /** What that node reported in its last reply for the key, or 0. */
  readonly nodeTime: number;
}

/** Returns the facts that the hook gets about a call's last key. A call that has not started has no key. */
export function factsOf(key: Timeline | undefined, started: number, now: number) {
  if (key?.firstSentAt === undefined) return { node: "", queued: now - started, nodeTime: 0 };
  return { node: key.node, queued: key.firstSentAt - started, nodeTime: key.nodeTime };
}

/** Returns the end of a timeout's message. */
export function describe(key: Timeline | undefined, started: number, now: number): string {
  const queued = `${Math.round((key?.firstSentAt ?? now) - started)} ms in the client's queue`;
  if (key?.firstSentAt === undefined) return ` (${queued}; nothing was sent)`;
  const attempts = `${Math.round(now - key.firstSentAt)} ms in ${key.attempts} attempt${key.attempts === 1 ? "" : "s"}`;
  const reported = key.nodeTime > 0 ? `, which reported ${Math.round(key.nodeTime)} ms` : "";
  return ` (${queued}, then ${attempts}, the last at ${key.node}${reported})`;
}
