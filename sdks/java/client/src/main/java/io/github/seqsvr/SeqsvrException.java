package io.github.seqsvr;

import java.util.Optional;

/** The base class of this library's errors. */
public abstract sealed class SeqsvrException extends RuntimeException permits RefusedException, UnavailableException {
    private static final long serialVersionUID = 1;

    private final String kind;
    private final boolean mayHaveAllocated;
    private final String requestId;

    SeqsvrException(String kind, String message, boolean mayHaveAllocated, String requestId) {
        super(message);
        this.kind = kind;
        this.mayHaveAllocated = mayHaveAllocated;
        this.requestId = requestId;
    }

    /** Returns the cause in machine-readable form, such as invalid_argument or unavailable. */
    public String kind() {
        return kind;
    }

    /** Tells whether the call may have used numbers. If so, repeat it with {@link #requestId()} to get them. */
    public boolean mayHaveAllocated() {
        return mayHaveAllocated;
    }

    /** Returns the allocation's request ID, whether given or generated. */
    public Optional<String> requestId() {
        return Optional.ofNullable(requestId);
    }
}
