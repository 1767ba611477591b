package bench

import (
	"cmp"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Latencies are recorded in nanoseconds, to three significant digits, up to one minute.
const (
	latencyMax    = time.Minute
	latencyDigits = 3
	// stripesMax bounds memory use, since each histogram takes about 200 KB.
	stripesMax = 16
)

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(latencyMax), latencyDigits)
}

// latencies collects the latencies of all callers. It is striped to reduce lock contention.
type latencies struct {
	stripes []*stripe
	// total is the merged histogram of all stripes. It is not safe for concurrent use.
	total *hdrhistogram.Histogram
}

type stripe struct {
	mu sync.Mutex
	h  *hdrhistogram.Histogram
}

func newLatencies(callers int) *latencies {
	l := &latencies{total: newHistogram()}
	for range min(callers, stripesMax) {
		l.stripes = append(l.stripes, &stripe{h: newHistogram()})
	}
	return l
}

func (l *latencies) stripe(caller int) *stripe { return l.stripes[caller%len(l.stripes)] }

func (s *stripe) record(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.h.RecordValue(int64(min(max(d, 0), latencyMax))) // cannot fail, because the value is clamped
}

// take returns the latencies recorded since the previous call, and adds them to l.total.
func (l *latencies) take() *hdrhistogram.Histogram {
	recent := newHistogram()
	for _, s := range l.stripes {
		s.mu.Lock()
		recent.Merge(s.h)
		s.h.Reset()
		s.mu.Unlock()
	}
	l.total.Merge(recent)
	return recent
}

func micros(ns int64) float64 { return float64(ns) / 1e3 }

// percentileTicks is the histogram file's resolution, as defined by HdrHistogram.
const percentileTicks = 5

// writeHistogram writes percentiles in µs, in the format of HdrHistogram's plotting tools.
func writeHistogram(f *os.File, h *hdrhistogram.Histogram) error {
	_, err := h.PercentilesPrint(f, percentileTicks, 1e3)
	if err := cmp.Or(err, f.Close()); err != nil {
		return fmt.Errorf("--histogram: %w: the results are valid, but the file is not", err)
	}
	return nil
}
