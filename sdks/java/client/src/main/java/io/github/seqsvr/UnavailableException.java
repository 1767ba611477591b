package io.github.seqsvr;

/**
 * The call ended before the cluster served it. The kind is unavailable after the timeout, busy under
 * overload, cancelled after an interrupt, or closed.
 */
public final class UnavailableException extends SeqsvrException {
    private static final long serialVersionUID = 1;

    public UnavailableException(String kind, String message) {
        this(kind, message, false, null);
    }

    public UnavailableException(String kind, String message, boolean mayHaveAllocated, String requestId) {
        super(kind, message, mayHaveAllocated, requestId);
    }
}
