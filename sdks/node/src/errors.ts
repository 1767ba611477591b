export interface ErrorDetails {
  mayHaveAllocated?: boolean | undefined;
  requestId?: string | undefined;
  cause?: unknown;
}

/** The base class of this package's errors. */
export class SeqsvrError extends Error {
  override name = "SeqsvrError";
  /** The cause in machine-readable form, such as `invalid_argument` or `unavailable`. */
  readonly kind: string;
  /** Whether the call may have used numbers. After an `UnavailableError`, repeat it with `requestId` to get them. */
  readonly mayHaveAllocated: boolean;
  /** The allocation's request ID, whether given or generated. */
  readonly requestId: string | undefined;

  constructor(kind: string, message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? {} : { cause: details.cause });
    this.kind = kind;
    this.mayHaveAllocated = details.mayHaveAllocated ?? false;
    this.requestId = details.requestId;
  }
}

/**
 * The call is wrong or not allowed, so a retry cannot help. The kinds include `invalid_argument`,
 * `unauthorized`, `exhausted`, `wrong_cluster`, `unsupported` and `unknown_result`.
 */
export class RefusedError extends SeqsvrError {
  override name = "RefusedError";
}

/** The call ended before the cluster served it. The kind is `unavailable`, `busy`, `cancelled` or `closed`. */
export class UnavailableError extends SeqsvrError {
  override name = "UnavailableError";
}

/** For errors that come by the thousand in an overload: the stack trace is nine tenths of their cost. */
export function withoutStack<E extends Error>(create: () => E): E {
  const limit = Error.stackTraceLimit;
  Reflect.set(Error, "stackTraceLimit", 0); // An assignment would throw if Error is frozen.
  try {
    return create();
  } finally {
    Reflect.set(Error, "stackTraceLimit", limit);
  }
}
