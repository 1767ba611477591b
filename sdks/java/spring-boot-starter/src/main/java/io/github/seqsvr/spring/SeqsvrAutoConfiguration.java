package io.github.seqsvr.spring;

import io.github.seqsvr.SeqsvrClient;
import java.nio.file.Path;
import java.util.Map;
import java.util.Optional;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingClass;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Provides a {@link SeqsvrClient} unless the application has one, and a health indicator if it has Actuator. */
@AutoConfiguration
@EnableConfigurationProperties(SeqsvrProperties.class)
public class SeqsvrAutoConfiguration {
    private static final String HEALTH_ENABLED = "${management.health.seqsvr.enabled:${management.health.defaults.enabled:true}}";
    private static final String BOOT_3_INDICATOR = "org.springframework.boot.actuate.health.HealthIndicator";
    private static final String BOOT_4_INDICATOR = "org.springframework.boot.health.contributor.HealthIndicator";

    @Bean
    @ConditionalOnMissingBean
    SeqsvrClient seqsvrClient(SeqsvrProperties properties, ObjectProvider<SeqsvrClientCustomizer> customizers) {
        SeqsvrClient.Builder builder = SeqsvrClient.builder();
        Optional.ofNullable(properties.urls()).ifPresent(builder::urls);
        Optional.ofNullable(properties.token()).ifPresent(builder::token);
        Optional.ofNullable(properties.clusterId()).ifPresent(builder::clusterId);
        Optional.ofNullable(properties.discovery()).ifPresent(builder::discovery);
        Optional.ofNullable(properties.timeout()).ifPresent(builder::timeout);
        Optional.ofNullable(properties.attemptTimeout()).ifPresent(builder::attemptTimeout);
        Optional.ofNullable(path(properties.caFile())).ifPresent(builder::caFile);
        if (path(properties.certFile()) != null || path(properties.keyFile()) != null) {
            builder.clientCertificate(path(properties.certFile()), path(properties.keyFile()));
        }
        customizers.orderedStream().forEach(customizer -> customizer.customize(builder));
        return builder.build();
    }

    /** Spring's own conversion to Path would look for a relative name on the class path first. */
    private static Path path(String name) {
        return name == null || name.isBlank() ? null : Path.of(name);
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = BOOT_4_INDICATOR)
    @ConditionalOnExpression(HEALTH_ENABLED)
    static class Boot4Health {
        @Bean
        @ConditionalOnMissingBean(name = "seqsvrHealthIndicator")
        HealthIndicator seqsvrHealthIndicator(SeqsvrClient client, SeqsvrProperties properties) {
            HealthProbe probe = new HealthProbe(client, properties.health());
            return () -> {
                Map<String, String> problem = probe.problem();
                return Health.status(problem.isEmpty() ? "UP" : "DOWN").withDetails(problem).build();
            };
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = BOOT_3_INDICATOR)
    @ConditionalOnMissingClass(BOOT_4_INDICATOR)
    @ConditionalOnExpression(HEALTH_ENABLED)
    static class Boot3Health {
        @Bean
        @ConditionalOnMissingBean(name = "seqsvrHealthIndicator")
        org.springframework.boot.actuate.health.HealthIndicator seqsvrHealthIndicator(
                SeqsvrClient client, SeqsvrProperties properties) {
            HealthProbe probe = new HealthProbe(client, properties.health());
            return () -> {
                Map<String, String> problem = probe.problem();
                String status = problem.isEmpty() ? "UP" : "DOWN";
                return org.springframework.boot.actuate.health.Health.status(status).withDetails(problem).build();
            };
        }
    }
}
