package io.github.seqsvr.spring;

import java.time.Duration;
import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties below seqsvr. Those that are not set keep the defaults of the client's builder.
 *
 * @param urls The HTTP addresses of several nodes. The default is SEQ_URLS.
 * @param token The token of the application's user. The default is SEQ_TOKEN.
 * @param caFile A PEM file of trusted certificate authorities. The default is SEQ_CA.
 * @param certFile A PEM file with a client certificate. The default is SEQ_CERT.
 * @param keyFile A PEM file with the client certificate's key. The default is SEQ_KEY.
 * @param clusterId The only cluster to use. The default is SEQ_CLUSTER_ID, or else the first that answers.
 * @param timeout How long a call may take, including retries. The default is 10 s.
 * @param attemptTimeout The least silence before another node is tried too. The default is 700 ms.
 * @param health The settings of the health indicator.
 * @param discovery Whether to learn the other nodes, and call them directly. The default is SEQ_DISCOVERY, or else
 *     on, but not beyond this machine if all URLs are on loopback without TLS.
 */
@ConfigurationProperties("seqsvr")
public record SeqsvrProperties(
        List<String> urls,
        String token,
        String caFile,
        String certFile,
        String keyFile,
        String clusterId,
        Duration timeout,
        Duration attemptTimeout,
        @DefaultValue Health health,
        Boolean discovery) {

    static final String DEFAULT_SPACE = "conv";
    static final String DEFAULT_KEY = "health";

    /** Spring binds the properties with this constructor. */
    @ConstructorBinding
    public SeqsvrProperties {}

    /** Leaves discovery at its default. */
    public SeqsvrProperties(List<String> urls, String token, String caFile, String certFile, String keyFile, String clusterId,
            Duration timeout, Duration attemptTimeout, Health health) {
        this(urls, token, caFile, certFile, keyFile, clusterId, timeout, attemptTimeout, health, null);
    }

    /**
     * The key that the health indicator reads. If the default is refused, the indicator pings the cluster instead.
     *
     * @param space The space of the key that the health indicator reads.
     * @param key The key that the health indicator reads.
     * @param timeout How long the health indicator waits for an answer.
     */
    public record Health(
            @DefaultValue(DEFAULT_SPACE) String space,
            @DefaultValue(DEFAULT_KEY) String key,
            @DefaultValue("3s") Duration timeout) {}

    /** Leaves out the token. */
    @Override
    public String toString() {
        return "SeqsvrProperties[urls=" + urls + ", clusterId=" + clusterId + "]";
    }
}
