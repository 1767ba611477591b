package io.github.seqsvr;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import org.junit.jupiter.api.Test;

class FakeSeqsvrClientTest {
    private final FakeSeqsvrClient fake = new FakeSeqsvrClient();
    private final Space conv = fake.space("conv");

    @Test
    void replaysRequestIds() {
        String id = "5E951D00-7A3C-4B6E-9F12-C84D0B7E2A65";
        assertEquals(new Allocation("a", 1, 2, 0, Optional.empty(), false), conv.alloc("a", 2, id));
        assertEquals(new Allocation("a", 1, 2, 0, Optional.empty(), true), conv.alloc("a", 2, id.replace("-", "")));
        assertEquals("invalid_argument", assertThrows(RefusedException.class, () -> conv.alloc("a", id)).kind());
    }

    @Test
    void declaresGaps() {
        conv.alloc("a");
        fake.skip("conv", "a", 4);
        assertEquals(Optional.of(new Gap(2, 5, "")), conv.alloc("a").gap());
        assertEquals(Optional.empty(), conv.alloc("a").gap());
        assertEquals(new Difference("a", 3, 7, 4, OptionalLong.of(2), 0, false), conv.diff("a", 3));
        assertFalse(conv.advanceIfNone("a", 50).raised());
        assertEquals(50, conv.advanceIfNone("b", 50).current());
        assertEquals(List.of(), conv.gaps("b"));
        conv.advance("b", Long.MAX_VALUE);
        assertEquals("exhausted", assertThrows(RefusedException.class, () -> conv.alloc("b")).kind());
    }

    @Test
    void failsOnRequestAndFeedsWatches() {
        Iterator<Result<Long>> updates = conv.watch(List.of("a")).iterator();
        assertEquals(0, updates.next().get());
        UnavailableException error = new UnavailableException("unavailable", "down");
        fake.fail(error, 2);
        assertSame(error, assertThrows(UnavailableException.class, () -> conv.alloc("a")));
        assertTrue(conv.async().alloc("a").isCompletedExceptionally());
        conv.allocMany(List.of("a", "a"));
        assertEquals(2, updates.next().get());
        fake.close();
        assertFalse(updates.hasNext());
    }

    @Test
    void generatesIds() {
        assertEquals(List.of("11", "12"), fake.newIds(IdKind.SEGMENT, IdOptions.count(2).above(10)));
        String id = fake.newId(IdKind.SESSION);
        assertTrue(id.matches("\\w{4}(-\\w{4}){3}"));
        assertEquals(id, fake.parseId(IdKind.SESSION, id).id());
    }

    @Test
    void losesAReplyAndReplaysTheRetry() {
        fake.fail(new UnavailableException("unavailable", "lost", true, null));
        UnavailableException error = assertThrows(UnavailableException.class, () -> conv.alloc("a"));
        assertTrue(error.mayHaveAllocated());
        assertEquals(new Allocation("a", 1, 1, 0, Optional.empty(), true), conv.alloc("a", error.requestId().orElseThrow()));
    }

    @Test
    void hasTheLimitsOfACluster() {
        Space uid = fake.space("uid");
        assertEquals("invalid_argument", assertThrows(RefusedException.class, () -> uid.alloc("1", 1_000_001, null)).kind());
        for (String key : List.of("alice", "-1", "4294967296")) {
            assertEquals("invalid_argument", assertThrows(RefusedException.class, () -> uid.alloc(key)).kind());
        }
        assertEquals(1_000_000, uid.alloc("4294967295", 1_000_000, null).last());
    }
}
