package traffic

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// DefaultSlowThreshold is well above a commit on a cloud disk, and below the delay that users notice.
const DefaultSlowThreshold = 100 * time.Millisecond

const (
	// A slowPeriod begins with the first slow request or pause. At its end, the log gets the period's longest
	// pause, its slowest requests, and a count of the rest.
	slowPeriod        = 10 * time.Second
	requestsPerPeriod = 5
	// Recent returns at most keptMax entries, which are at most KeptFor old.
	keptMax = 100
	KeptFor = time.Hour
)

// SlowEntry is a slow request or, if it has no Operation, a pause of the process.
type SlowEntry struct {
	// End is when the request or the pause ended.
	End                              time.Time
	Protocol, Operation, User, Space string
	Keys                             int
	// Result is "ok", or the code of the first failure.
	Result string
	Times  Times
}

// SlowLog collects the slow requests and the pauses of one node. A nil SlowLog collects nothing.
//
// A request is timed from when the node reads it, without the wait for an HTTP body. The commands of a Redis pipeline
// count as one request. Watches and the batches of an import are not timed. A pause that is shorter than 1.5 times
// the threshold can be missed. A separate StoreSvr has no SlowLog, so its delays appear at the AllocSvrs.
type SlowLog struct {
	threshold time.Duration
	log       *zap.Logger

	mu     sync.Mutex // guards the fields below
	closed bool
	pauses pauseWatch
	// flush ends the current period, and is nil between periods.
	flush   *time.Timer
	current batch
	// kept has the entries of earlier periods, oldest first.
	kept []SlowEntry
	// omitted counts the entries of all periods that were dropped for slower ones.
	omitted uint64
}

// batch is what a period has collected.
type batch struct {
	// slowest has the slowest request first.
	slowest []SlowEntry
	// pause is the longest pause, or zero.
	pause                          SlowEntry
	omittedRequests, omittedPauses int
}

// StartSlowLog returns a SlowLog of everything that takes at least the threshold, or nil if the threshold is not positive.
func StartSlowLog(threshold time.Duration, log *zap.Logger) *SlowLog {
	if threshold <= 0 {
		return nil
	}
	l := &SlowLog{threshold: threshold, log: log}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pauses.start(threshold, l.tick)
	return l
}

// Wants reports whether a request that took the given time is slow.
func (l *SlowLog) Wants(took time.Duration) bool { return l != nil && took >= l.threshold }

// Add records a slow request. It does not write to the log, so a blocked log holds up no request.
func (l *SlowLog) Add(e *SlowEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	l.blamePauseLocked(&e.Times, e.End)
	b, total := l.batchLocked(), e.Times.Total()
	at, _ := slices.BinarySearchFunc(b.slowest, total, func(other SlowEntry, total time.Duration) int { return cmp.Compare(total, other.Times.Total()) })
	if b.slowest = slices.Insert(b.slowest, at, *e); len(b.slowest) > requestsPerPeriod {
		b.slowest = b.slowest[:requestsPerPeriod]
		b.omittedRequests++
		l.omitted++
	}
}

// BlamePause corrects the times of a request that is still running, if a pause has interrupted it.
func (l *SlowLog) BlamePause(times *Times) {
	if l == nil || times.Total() < pauseMin {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.blamePauseLocked(times, time.Now())
	}
}

func (l *SlowLog) blamePauseLocked(times *Times, end time.Time) {
	l.notePauseLocked() // The requests that a pause has interrupted may end before the timer fires.
	times.blamePause(l.pauses.overlap(end.Add(-times.Total()), end))
}

func (l *SlowLog) tick() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.notePauseLocked()
	}
}

func (l *SlowLog) notePauseLocked() {
	now := time.Now()
	paused := l.pauses.check(now)
	if paused == 0 {
		return
	}
	b := l.batchLocked()
	if !b.pause.End.IsZero() {
		b.omittedPauses++
		l.omitted++
	}
	if paused > b.pause.Times[Pause] {
		b.pause = SlowEntry{End: now, Times: Times{Pause: paused}}
	}
}

func (l *SlowLog) batchLocked() *batch {
	if l.flush == nil {
		l.flush = time.AfterFunc(slowPeriod, l.endPeriod)
	}
	return &l.current
}

// entries returns the period's entries, oldest first.
func (b *batch) entries() []SlowEntry {
	all := slices.Clone(b.slowest)
	if !b.pause.End.IsZero() {
		all = slices.Insert(all, 0, b.pause)
	}
	slices.SortStableFunc(all, func(a, b SlowEntry) int { return a.End.Compare(b.End) })
	return all
}

func (l *SlowLog) endPeriod() {
	l.mu.Lock()
	b := l.current
	entries := b.entries()
	l.kept = append(l.kept, entries...)
	l.kept = slices.Delete(l.kept, 0, max(0, len(l.kept)-keptMax))
	l.current, l.flush = batch{}, nil
	l.mu.Unlock()
	for i := range entries {
		l.write(&entries[i])
	}
	if b.omittedRequests+b.omittedPauses > 0 {
		l.log.Info("further slow requests and pauses were omitted",
			zap.Int("requests", b.omittedRequests), zap.Int("pauses", b.omittedPauses), zap.Duration("period", slowPeriod))
	}
}

// write logs at level info, because repeated warnings are merged, which would hide the slowest request.
func (l *SlowLog) write(e *SlowEntry) {
	fields := []zap.Field{zap.Time("ended", e.End), zap.Float64("total_ms", Milliseconds(e.Times.Total()))}
	if e.Operation == "" {
		l.log.Info("the process was paused, or got no processor", fields...)
		return
	}
	fields = append(fields,
		zap.Stringer("cause", e.Times.Main()), zap.String("operation", e.Operation), zap.String("protocol", e.Protocol),
		zap.String("user", e.User), zap.String("space", e.Space), zap.Int("keys", e.Keys), zap.String("result", e.Result))
	for cause, d := range e.Times.Each {
		fields = append(fields, zap.Float64(cause.String()+"_ms", Milliseconds(d)))
	}
	l.log.Info("slow request", fields...)
}

// Recent returns the latest entries, including those that the log has yet to get. It returns nil for a nil SlowLog.
func (l *SlowLog) Recent() *seqpb.SlowLog {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	entries, omitted := slices.Concat(l.kept, l.current.entries()), l.omitted
	l.mu.Unlock()
	recent := &seqpb.SlowLog{Omitted: omitted}
	for _, e := range entries[max(0, len(entries)-keptMax):] {
		if time.Since(e.End) <= KeptFor {
			recent.Entries = append(recent.Entries, e.message())
		}
	}
	return recent
}

func (e *SlowEntry) message() *seqpb.SlowEntry {
	m := &seqpb.SlowEntry{
		EndMs: e.End.UnixMilli(), Protocol: e.Protocol, Operation: e.Operation, User: e.User, Space: e.Space, Keys: uint64(e.Keys),
		Result: e.Result, Cause: e.Times.Main().String(), Micros: map[string]uint64{},
	}
	for cause, d := range e.Times.Each {
		m.Micros[cause.String()] = uint64(d.Microseconds())
	}
	return m
}

// Close logs the current period, and stops collecting.
func (l *SlowLog) Close() {
	if l == nil {
		return
	}
	l.mu.Lock()
	l.closed = true
	l.pauses.timer.Stop()
	pending := l.flush != nil && l.flush.Stop()
	l.mu.Unlock()
	if pending {
		l.endPeriod()
	}
}
