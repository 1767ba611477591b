package journal

import (
	"fmt"
	"io"
	"sync"
	"time"
)

// Ring keeps the last events of a run. The events just before a violation matter most, and a whole
// run would take gigabytes.
type Ring struct {
	mu     sync.Mutex
	Start  time.Time
	events []event
	next   int
	full   bool
	// overview is a second ring buffer for faults and log lines only, so it reaches further back in
	// time.
	overview  *Ring
	logCounts map[string]int
	// Wrong is called when a simulated process logs an unexpected error.
	Wrong func(format string, args ...any)
}

// An event is stored unformatted, because most events are never printed.
type event struct {
	at     time.Duration
	format string
	args   [6]any
	n      int
}

func New(size int) *Ring {
	now := time.Now()
	return &Ring{
		Start: now, events: make([]event, size), logCounts: map[string]int{},
		Wrong:    func(string, ...any) {},
		overview: &Ring{Start: now, events: make([]event, size/4)},
	}
}

func (r *Ring) Add(format string, args ...any) {
	r.mu.Lock()
	e := &r.events[r.next]
	e.at, e.format = time.Since(r.Start), format
	e.n = copy(e.args[:], args)
	r.next++
	if r.next == len(r.events) {
		r.next, r.full = 0, true
	}
	r.mu.Unlock()
}

// Tell is like Add, but keeps the event for longer. Use it for important events.
func (r *Ring) Tell(format string, args ...any) {
	r.Add(format, args...)
	r.overview.Add(format, args...)
}

func (r *Ring) count(message string) {
	r.mu.Lock()
	r.logCounts[message]++
	r.mu.Unlock()
}

func (r *Ring) Counted(message string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.logCounts[message]
}

// Dump writes the summary of faults and log lines, followed by all recent events, oldest first.
func (r *Ring) Dump(w io.Writer) {
	if r.overview != nil {
		r.overview.Dump(w)
		fmt.Fprintln(w, "\nand all of the last events:")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	write := func(es []event) {
		for i := range es {
			e := &es[i]
			fmt.Fprintf(w, "%12.6fs  %s\n", e.at.Seconds(), fmt.Sprintf(e.format, e.args[:e.n]...))
		}
	}
	if r.full {
		write(r.events[r.next:])
	}
	write(r.events[:r.next])
}
