package logs

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func observe(t *testing.T, f func(*zap.Logger, *observer.ObservedLogs)) {
	synctest.Test(t, func(*testing.T) {
		inner, lines := observer.New(zap.InfoLevel)
		f(zap.New(FoldRepeats(inner)), lines)
		time.Sleep(3 * tick)
	})
}

func occurrences(lines *observer.ObservedLogs) (n int64) {
	for _, line := range lines.All() {
		repeated, _ := line.ContextMap()["repeated"].(int64)
		n += max(1, repeated)
	}
	return n
}

func TestDeadPeerIsLoggedOnceAndThenCounted(t *testing.T) {
	observe(t, func(log *zap.Logger, lines *observer.ObservedLogs) {
		fail := func(i int) {
			log.Named(raftLogger).Error("failed to heartbeat to", zap.String("peer", "n2"), zap.Any("term", uint64(i)),
				zap.Any("backoff time", time.Duration(i)), zap.Any("error", fmt.Errorf("read 127.0.0.1:%d: reset", 40000+i)))
		}
		const times = 4 * 3600
		for i := range times {
			if fail(i); i == 50 && lines.Len() != 1 {
				t.Errorf("%d lines in the first minute", lines.Len())
			}
			time.Sleep(time.Second)
		}
		time.Sleep(3 * tick)
		if lines.Len() > 11 || occurrences(lines) != times {
			t.Errorf("%d lines in four hours count %d of %d occurrences", lines.Len(), occurrences(lines), times)
		}
		lines.TakeAll()
		if fail(0); lines.Len() != 1 {
			t.Error("the next failure is not logged at once")
		}
	})
}

func TestDifferentMessagesAreAllLogged(t *testing.T) {
	observe(t, func(log *zap.Logger, lines *observer.ObservedLogs) {
		for _, node := range []string{"n1", "n2"} {
			log.Warn("lost", zap.String("node", node))
			log.With(zap.String("node", node)).Warn("gone")
			log.Warn("lease ran out", zap.Uint64("session", uint64(node[1])))
			log.Info("leading")
		}
		log.Error("failed", zap.Error(fmt.Errorf("disk %s", "full")))
		log.Error("failed", zap.Error(fmt.Errorf("disk %s", "broken")))
		if lines.Len() != 10 {
			t.Errorf("logged %v", lines.All())
		}
	})
}

func TestSyncReportsTheCountsAndMemoryIsBounded(t *testing.T) {
	observe(t, func(log *zap.Logger, lines *observer.ObservedLogs) {
		for range 3 {
			for i := range messagesMax + 1 {
				log.Warn("refused", zap.Int("client", i))
			}
		}
		if lines.Len() != messagesMax+3 {
			t.Errorf("%d lines", lines.Len())
		}
		if err := log.Sync(); err != nil || occurrences(lines) != 3*(messagesMax+1) {
			t.Errorf("%d occurrences, %v", occurrences(lines), err)
		}
	})
}
