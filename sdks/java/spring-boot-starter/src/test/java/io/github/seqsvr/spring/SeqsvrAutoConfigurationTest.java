package io.github.seqsvr.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.seqsvr.FakeSeqsvrClient;
import io.github.seqsvr.RefusedException;
import io.github.seqsvr.SeqsvrClient;
import io.github.seqsvr.UnavailableException;
import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.BeanCreationException;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.health.contributor.Status;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;

class SeqsvrAutoConfigurationTest {
    private static AnnotationConfigApplicationContext start(
            Map<String, Object> properties, Consumer<AnnotationConfigApplicationContext> beans) {
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
        beans.accept(context);
        context.register(SeqsvrAutoConfiguration.class);
        context.refresh();
        return context;
    }

    @Test
    void theApplicationsOwnClientIsUsedAndChecked() {
        FakeSeqsvrClient fake = new FakeSeqsvrClient();
        try (var context = start(Map.of(), beans -> beans.registerBean(SeqsvrClient.class, () -> fake))) {
            assertSame(fake, context.getBean(SeqsvrClient.class));
            HealthIndicator indicator = context.getBean(HealthIndicator.class);
            fake.fail(new UnavailableException("unavailable", "down"));
            assertEquals(Status.DOWN, indicator.health().getStatus());
            assertEquals(Status.UP, indicator.health().getStatus());
        }
    }

    @Test
    void onlyAChosenKeyMustBeReadable() {
        FakeSeqsvrClient fake = new FakeSeqsvrClient();
        RefusedException refusal = new RefusedException("unauthorized", "restricted");
        try (var context = start(Map.of(), beans -> beans.registerBean(SeqsvrClient.class, () -> fake))) {
            HealthIndicator indicator = context.getBean(HealthIndicator.class);
            fake.fail(refusal, 2); // the token is not valid at all
            assertEquals(Status.DOWN, indicator.health().getStatus());
            fake.fail(refusal);
            assertEquals(Status.UP, indicator.health().getStatus());
            fake.fail(new UnavailableException("unavailable", "down"));
            assertEquals(Status.DOWN, indicator.health().getStatus());
        }
        FakeSeqsvrClient other = new FakeSeqsvrClient();
        Map<String, Object> chosen = Map.of("seqsvr.health.space", "chat");
        try (var context = start(chosen, beans -> beans.registerBean(SeqsvrClient.class, () -> other))) {
            other.fail(refusal);
            assertEquals(Status.DOWN, context.getBean(HealthIndicator.class).health().getStatus());
        }
    }

    /** The builder has no getters, so the test reads its field. */
    @Test
    void discoveryIsExplicitOnlyIfThePropertyIsSet() throws ReflectiveOperationException {
        Field discovery = SeqsvrClient.Builder.class.getDeclaredField("discovery");
        discovery.setAccessible(true);
        List<SeqsvrClient.Builder> builders = new ArrayList<>();
        SeqsvrClientCustomizer spy = builders::add;
        for (String value : List.of("true", "off", "")) {
            Map<String, Object> properties = Map.of("seqsvr.discovery", value);
            start(properties, beans -> beans.registerBean(SeqsvrClientCustomizer.class, () -> spy)).close();
        }
        assertEquals("on", discovery.get(builders.get(0)));
        assertEquals("off", discovery.get(builders.get(1)));
        assertEquals(discovery.get(SeqsvrClient.builder()), discovery.get(builders.get(2)));
    }

    @Test
    void propertiesAndCustomizersReachTheClient() {
        Map<String, Object> properties =
                Map.of("seqsvr.urls", "ftp://a", "seqsvr.token", "s3cret", "management.health.defaults.enabled", "false");
        BeanCreationException error = assertThrows(BeanCreationException.class, () -> start(properties, _ -> {}));
        assertTrue(error.getMessage().contains("URL 1 is invalid"));

        SeqsvrClientCustomizer customizer = builder -> builder.urls("http://127.0.0.1:7180");
        try (var context = start(properties, beans -> beans.registerBean(SeqsvrClientCustomizer.class, () -> customizer))) {
            assertEquals("s3cret", context.getBean(SeqsvrProperties.class).token());
            assertFalse(context.getBean(SeqsvrProperties.class).toString().contains("s3cret"));
            assertFalse(context.containsBean("seqsvrHealthIndicator"));
        }
    }
}
