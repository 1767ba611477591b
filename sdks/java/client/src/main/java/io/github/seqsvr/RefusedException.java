package io.github.seqsvr;

/**
 * The call is wrong or not allowed, so a retry cannot help. The kinds include invalid_argument,
 * unauthorized, exhausted, wrong_cluster and unsupported.
 */
public final class RefusedException extends SeqsvrException {
    private static final long serialVersionUID = 1;

    public RefusedException(String kind, String message) {
        this(kind, message, false, null);
    }

    public RefusedException(String kind, String message, boolean mayHaveAllocated, String requestId) {
        super(kind, message, mayHaveAllocated, requestId);
    }
}
