package io.github.seqsvr;

/** An entry, with what its earlier attempts have shown about how to send it. */
final class Job {
    /**
     * Jobs can share a request if their groups are equal.
     *
     * @param shared the fields that the keys of a request have in common
     */
    record Group(Operation operation, String space, Object shared) {}

    final Entry entry;
    final Group group;
    int failures;
    /** Whether a node has reported that it could not serve this very key in time. */
    boolean slow;
    /** Whether its commit has timed out at an overloaded node. */
    boolean timedOut;
    /** Whether the job's next retry must not be prompt. */
    boolean longBackoff;
    /** Whether a retry has skipped its long back-off. */
    boolean usedUrgentRetry;
    /** Whether a node has failed the job, which then no longer insists on the key's owner. */
    boolean detour;
    /** The node's message if the latest attempt has found the key's Set down, or else null. */
    volatile String setDown;
    /** The connection of the attempt that holds the job's line, or null. An overdue attempt may close it. */
    volatile Connection connection;

    Job(Entry entry) {
        this.entry = entry;
        // An ID call equals no other.
        group = new Group(entry.operation, entry.space, entry.operation.hasKeys() ? entry.args.shared() : entry);
    }

    /** Returns an upper bound of the bytes that the job adds to a body: an escaped character takes six. */
    int size() {
        String requestId = entry.requestId();
        return 6 * (entry.args.key().length() + (requestId == null ? 0 : requestId.length())) + 32;
    }
}
