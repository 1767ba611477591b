package io.github.seqsvr;

import java.util.List;

/** What the public classes need from a cluster, or from the fake. */
interface Backend {
    /** Starts work on the entries of one call, without blocking. */
    void submit(List<Entry> entries);

    Feed feed(String space, Watch watch);

    void close();

    /** The sending end of a watch. */
    interface Feed {
        /** Tells the feed to read {@link Watch#keys()} again, and to report their current values. No keys stop it. */
        void keysChanged();
    }
}
