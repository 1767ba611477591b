package io.github.seqsvr;

import java.util.function.Consumer;

/** A client for tests. It keeps its counters in memory, and has every space. */
public final class FakeSeqsvrClient extends SeqsvrClient {
    public FakeSeqsvrClient() {
        this(null);
    }

    /** Makes a fake with the hook of {@link SeqsvrClient.Builder#onCall}. */
    public FakeSeqsvrClient(Consumer<CallEvent> onCall) {
        super(builder().onCall(onCall), new Memory(), new Deliveries());
    }

    /** Skips a key's next numbers, as the loss of a machine can. The next allocation reports the gap. */
    public void skip(String space, String key, long count) {
        ((Memory) backend).skip(space, Check.key(key), Check.number("count", count));
    }

    /**
     * Makes the next call fail with this error. If it has {@code mayHaveAllocated}, the call takes effect
     * first, as when a reply is lost, and an allocation's exception has its request ID.
     */
    public void fail(SeqsvrException error) {
        fail(error, 1);
    }

    public void fail(SeqsvrException error, int times) {
        ((Memory) backend).fail(error, Check.count(times));
    }
}
