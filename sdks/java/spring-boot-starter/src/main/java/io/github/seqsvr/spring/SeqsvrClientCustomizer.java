package io.github.seqsvr.spring;

import io.github.seqsvr.SeqsvrClient;

/** A bean that sets what properties cannot, such as the hook or a token supplier. */
@FunctionalInterface
public interface SeqsvrClientCustomizer {
    void customize(SeqsvrClient.Builder builder);
}
