package io.github.seqsvr.spring;

import io.github.seqsvr.RefusedException;
import io.github.seqsvr.SeqsvrClient;
import io.github.seqsvr.SeqsvrException;
import java.util.Map;

/** Tests the connection, the credentials and the cluster, by reading a counter if that is allowed. */
final class HealthProbe {
    private final SeqsvrClient client;
    private final SeqsvrProperties.Health settings;
    /** Set once the default key has been refused, as it is for a token of another space. */
    private volatile boolean withoutKey;

    HealthProbe(SeqsvrClient client, SeqsvrProperties.Health settings) {
        this.client = client;
        this.settings = settings;
    }

    /** Returns no details if all is well. */
    Map<String, String> problem() {
        try {
            if (withoutKey || !readKey()) {
                client.ping(settings.timeout());
                withoutKey = true;
            }
            return Map.of();
        } catch (SeqsvrException e) {
            return Map.of("kind", e.kind(), "error", e.getMessage());
        }
    }

    /** Returns false if the default key is refused. A key that the application has chosen must be readable. */
    private boolean readKey() {
        try {
            client.space(settings.space()).withTimeout(settings.timeout()).current(settings.key());
            return true;
        } catch (RefusedException e) {
            if (settings.space().equals(SeqsvrProperties.DEFAULT_SPACE) && settings.key().equals(SeqsvrProperties.DEFAULT_KEY)) {
                return false;
            }
            throw e;
        }
    }
}
