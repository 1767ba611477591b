package traffic

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

const ms = time.Millisecond

func withLog(t *testing.T, f func(*testing.T, *SlowLog, *observer.ObservedLogs)) {
	synctest.Test(t, func(t *testing.T) {
		core, lines := observer.New(zap.InfoLevel)
		l := StartSlowLog(DefaultSlowThreshold, zap.New(core))
		defer l.Close()
		f(t, l, lines)
	})
}

func request(times Times) *SlowEntry {
	return &SlowEntry{End: time.Now(), Operation: "alloc", Times: times}
}

func sleep(d time.Duration) {
	synctest.Sleep(d)
}

// pause makes the timer as late as a pause of the process would, and returns before the timer has fired.
func (l *SlowLog) pause(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pauses.due = time.Now().Add(-d)
}

func TestLogKeepsTheSlowestOfEachPeriodAndCountsTheRest(t *testing.T) {
	withLog(t, func(t *testing.T, l *SlowLog, lines *observer.ObservedLogs) {
		for range 2 {
			for i := range 1000 {
				l.Add(request(Times{Stores: time.Duration(100+i*7%1000) * ms}))
			}
			sleep(slowPeriod)
			var totals []float64
			for _, line := range lines.FilterMessage("slow request").All() {
				totals = append(totals, line.ContextMap()["total_ms"].(float64))
			}
			all := lines.TakeAll()
			slices.Sort(totals)
			if !slices.Equal(totals, []float64{1095, 1096, 1097, 1098, 1099}) || len(all) != 6 || all[5].ContextMap()["requests"] != int64(995) {
				t.Errorf("logged %v in %v", totals, all)
			}
		}
		if recent := l.Recent(); len(recent.Entries) != 10 || recent.Omitted != 1990 {
			t.Errorf("%d entries, and %d omitted", len(recent.Entries), recent.Omitted)
		}
	})
}

func TestRecentIsLimitedInLengthAndAge(t *testing.T) {
	withLog(t, func(t *testing.T, l *SlowLog, lines *observer.ObservedLogs) {
		for range 2 * keptMax {
			sleep(slowPeriod)
			l.Add(request(Times{Queue: time.Second}))
		}
		l.mu.Lock()
		kept := len(l.kept)
		l.mu.Unlock()
		if got := l.Recent().Entries; len(got) != keptMax || kept != keptMax || got[keptMax-1].EndMs != time.Now().UnixMilli() {
			t.Errorf("%d entries are reported, and %d kept", len(got), kept)
		}
		sleep(KeptFor + time.Second)
		if got := l.Recent().Entries; len(got) != 0 || lines.Len() != 2*keptMax {
			t.Errorf("after an idle hour: %d entries, and %d lines", len(got), lines.Len())
		}
	})
}

func TestPauseIsBlamedForTheRequestsThatItInterrupted(t *testing.T) {
	withLog(t, func(t *testing.T, l *SlowLog, _ *observer.ObservedLogs) {
		sleep(time.Second)
		l.pause(300 * ms)
		running := Times{Forward: 400 * ms}
		if l.BlamePause(&running); running != (Times{Forward: 100 * ms, Pause: 300 * ms}) {
			t.Errorf("a running request has %v", running)
		}
		l.Add(request(Times{Stores: 320 * ms}))
		sleep(time.Second)
		l.Add(request(Times{Stores: 200 * ms}))
		got := l.Recent().Entries
		if len(got) != 3 || got[0].Operation != "" || got[0].Micros["pause"] != 300_000 ||
			got[1].Cause != "pause" || got[1].Micros["stores"] != 20_000 || got[2].Cause != "stores" || len(got[2].Micros) != 1 {
			t.Errorf("got %v", got)
		}
	})
}

func TestOnlyTheLongestPauseOfAPeriodIsLogged(t *testing.T) {
	withLog(t, func(t *testing.T, l *SlowLog, lines *observer.ObservedLogs) {
		for _, d := range []time.Duration{99 * ms, 200 * ms, 500 * ms, 100 * ms} {
			l.pause(d)
			l.tick()
		}
		l.Close()
		all := lines.All()
		if len(all) != 2 || all[0].ContextMap()["total_ms"] != 500.0 || all[1].ContextMap()["pauses"] != int64(2) {
			t.Errorf("got %v", all)
		}
	})
}

func TestThresholdOfZeroLogsNothing(t *testing.T) {
	l := StartSlowLog(0, nil)
	defer l.Close()
	if l.Wants(time.Hour) || l.Recent() != nil {
		t.Error("the log is on")
	}
}
