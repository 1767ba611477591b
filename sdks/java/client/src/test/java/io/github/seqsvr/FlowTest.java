package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.fail;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.LongStream;
import org.junit.jupiter.api.Test;

/** Replays the traces of the limit and the budget that all SDKs share. */
class FlowTest {
    private static List<Json> traces(String name) throws IOException {
        List<Json> traces = Json.parse(Files.readString(Path.of("../../conformance/flow.json"))).list(name, Json.class);
        assertFalse(traces.isEmpty());
        return traces;
    }

    private static int number(Json step, String name) {
        return step.has(name) ? (int) step.number(name) : 0;
    }

    @Test
    void theLimitFollowsTheSharedTraces() throws IOException {
        for (Json trace : traces("window")) {
            Limit limit = new Limit();
            for (Json step : trace.list("steps", Json.class)) {
                long now = step.number("at");
                int inFlight = number(step, "in_flight");
                Limit.Answer answer =
                        new Limit.Answer(number(step, "sent"), number(step, "keys"), step.flag("reports"), step.flag("full"));
                switch (step.text("event")) {
                    case "answer" -> limit.answered(now, answer, inFlight);
                    case "review" -> limit.review(now, step.number("lag"), inFlight);
                    case "refusal" -> limit.refused(now, answer.sent(), inFlight);
                    case "miss" -> limit.missed = now;
                    default -> fail("unknown event");
                }
                assertEquals(step.number("limit"), limit.keys, trace.text("name") + ", at " + now);
                assertEquals(step.flag("congested"), limit.isCongested(now), trace.text("name") + ", at " + now);
                assertEquals(step.flag("silent"), limit.isSilent(now), trace.text("name") + ", at " + now);
            }
        }
    }

    @Test
    void theBudgetFollowsTheSharedTraces() throws IOException {
        for (Json trace : traces("budget")) {
            Budget budget = new Budget();
            for (Json step : trace.list("steps", Json.class)) {
                long now = step.number("at");
                long granted = 0;
                switch (step.text("event")) {
                    case "spend" -> granted = LongStream.range(0, 100).filter(_ -> budget.spend(now)).count();
                    case "spend_spare" -> granted = LongStream.range(0, 100).filter(_ -> budget.spendSpare(now)).count();
                    case "earn" -> LongStream.range(0, step.number("times")).forEach(_ -> budget.earn());
                    case "freeze" -> budget.freeze(now);
                    case "thaw" -> budget.thaw();
                    default -> fail("unknown event");
                }
                assertEquals(number(step, "granted"), granted, trace.text("name") + ", at " + now);
            }
        }
    }
}
