package io.github.seqsvr;

import java.util.Collection;
import java.util.List;

/** What the public classes need from a cluster, or from the fake. */
interface Backend {
    Router router();

    /** Starts work on the entries of one call, without blocking. */
    void submit(List<Entry> entries);

    Feed feed(String space, Watch watch);

    void close();

    /** The sending end of a watch. */
    interface Feed {
        /**
         * Tells the feed that keys were added or removed. It asks the watch which, so that concurrent changes may
         * arrive in any order, and reports the current values of the added ones.
         */
        void keysChanged(Collection<String> keys);

        void close();
    }
}
