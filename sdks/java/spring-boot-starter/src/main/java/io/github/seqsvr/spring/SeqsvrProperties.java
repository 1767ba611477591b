package io.github.seqsvr.spring;

import java.time.Duration;
import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/** The properties below seqsvr. Those that are not set keep the defaults of the client's builder. */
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
        @DefaultValue Health health) {

    /** The key that the health indicator reads. The application's user must be allowed to read it. */
    public record Health(
            @DefaultValue("conv") String space, @DefaultValue("health") String key, @DefaultValue("3s") Duration timeout) {}

    /** Leaves out the token. */
    @Override
    public String toString() {
        return "SeqsvrProperties[urls=" + urls + ", clusterId=" + clusterId + "]";
    }
}
