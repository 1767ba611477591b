package history

import (
	"sync"
	"sync/atomic"
	"time"
)

// Recorder collects the history of a run. Each client has its own Log, so recording costs one
// uncontended lock and one shared atomic operation per timestamp.
type Recorder struct {
	start time.Time
	last  atomic.Int64
	exact []string

	mu     sync.Mutex
	logs   []*Log
	faults []Fault
	gaps   []Gap
}

// NewRecorder returns a Recorder whose clock starts now.
func NewRecorder() *Recorder { return &Recorder{start: time.Now()} }

// Exact records which spaces are in exact (gapless) mode. It must be called before the clients
// start.
func (r *Recorder) Exact(spaces ...string) { r.exact = spaces }

// IsExact reports whether a key is in a space that Recorder.Exact has declared gapless.
func (r *Recorder) IsExact(key string) bool { return InSpaces(r.exact, key) }

// Stamp returns the nanoseconds since the start, adjusted to be greater than every earlier
// timestamp.
func (r *Recorder) Stamp() int64 {
	now := int64(time.Since(r.start))
	for {
		last := r.last.Load()
		next := max(now, last+1)
		if r.last.CompareAndSwap(last, next) {
			return next
		}
	}
}

// Client creates the log of a new client. Clients are numbered from 0.
func (r *Recorder) Client() *Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := &Log{rec: r, client: len(r.logs)}
	r.logs = append(r.logs, l)
	return l
}

// Fault records the start of a fault, and returns a function that records its end.
func (r *Recorder) Fault(f Fault) (end func()) {
	f.Start = r.Stamp()
	r.mu.Lock()
	defer r.mu.Unlock()
	i := len(r.faults)
	r.faults = append(r.faults, f)
	return func() {
		at := r.Stamp()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.faults[i].End = at
	}
}

// Add records a fault whose timestamps are already known, such as one detected afterward.
func (r *Recorder) Add(f Fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults = append(r.faults, f)
}

// Gaps adds to the history the gaps that the cluster has recorded for a key.
func (r *Recorder) Gaps(gaps ...Gap) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gaps = append(r.gaps, gaps...)
}

// History returns a copy of what has been recorded so far. Pending operations have the outcome
// Unknown, and active faults end at the current time.
func (r *Recorder) History() *History {
	now := r.Stamp()
	r.mu.Lock()
	defer r.mu.Unlock()
	h := &History{
		Exact:  r.exact,
		Faults: append([]Fault(nil), r.faults...),
		Gaps:   append([]Gap(nil), r.gaps...),
	}
	for i := range h.Faults {
		if h.Faults[i].End == 0 {
			h.Faults[i].End = now
		}
	}
	for _, l := range r.logs {
		l.mu.Lock()
		h.Ops = append(h.Ops, l.ops...)
		l.mu.Unlock()
	}
	return h
}

// Log records the operations of one client. It is safe for concurrent use.
type Log struct {
	rec    *Recorder
	client int

	mu  sync.Mutex
	ops []Op
}

// Number returns the index of the client that this Log records.
func (l *Log) Number() int { return l.client }

// Call records the start of an operation, and must be called just before the request is sent. It
// returns the ID to pass to Return.
func (l *Log) Call(op Op) (id int) {
	op.Client, op.Outcome, op.Return = l.client, Unknown, 0
	op.Call = l.rec.Stamp()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ops = append(l.ops, op)
	return len(l.ops) - 1
}

// Return records the end of an operation, and must be called just after the reply arrives. It
// copies only the result fields from the answer parameter.
func (l *Log) Return(id int, answer Op) {
	at := l.rec.Stamp()
	l.mu.Lock()
	defer l.mu.Unlock()
	o := &l.ops[id]
	o.Return, o.Outcome, o.Err = at, answer.Outcome, answer.Err
	o.First, o.Count, o.Value = answer.First, answer.Count, answer.Value
	o.GapFrom, o.GapTo, o.Replayed = answer.GapFrom, answer.GapTo, answer.Replayed
	if answer.WindowSince != 0 {
		o.WindowSince = max(1, answer.WindowSince-l.rec.start.UnixNano())
	}
}
