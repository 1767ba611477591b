package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"text/tabwriter"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/dustin/go-humanize"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

// reportJSON is the stable format of --output json. Fields may be added but not changed.
type reportJSON struct {
	Target      string  `json:"target"`
	Mode        string  `json:"mode"`
	Callers     int     `json:"callers"`
	Clients     int     `json:"clients"`
	Batch       int     `json:"batch"`
	Keys        int     `json:"keys"`
	Seconds     float64 `json:"seconds"`
	Allocations int64   `json:"allocations"`
	PerSecond   float64 `json:"per_second"`
	// Errors counts failed allocations. A failed call counts once for each key that failed.
	Errors int64 `json:"errors"`
	// Latency is measured per call, not per key.
	Latency  latencyJSON `json:"latency_us"`
	Verified bool        `json:"verified"`

	Workload string `json:"workload"`

	Dist string  `json:"dist"`
	Rate float64 `json:"rate,omitempty"`
	Seed uint64  `json:"seed"`
	// LatencySampled is the sampling interval: 64 means that one call in 64 was timed.
	LatencySampled int  `json:"latency_sampled,omitempty"`
	Interrupted    bool `json:"interrupted,omitempty"`
	// PartlyVerified counts the keys that could not be checked for skipped numbers, because the
	// server reported a gap or a call's outcome is unknown.
	PartlyVerified int    `json:"partly_verified_keys,omitempty"`
	Violations     int    `json:"violations,omitempty"`
	FirstError     string `json:"first_error,omitempty"`
	// UnsentCalls counts the calls that Rate had scheduled and that were still waiting for a free caller
	// at the end. MissedSchedule is set if they are too many for the results to describe that rate.
	UnsentCalls    int64 `json:"unsent_calls,omitempty"`
	MissedSchedule bool  `json:"missed_schedule,omitempty"`
}

type latencyJSON struct {
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p99_9"`
	Max  float64 `json:"max"`
}

func (m *measurement) report(measured time.Duration, interrupted bool) *reportJSON {
	c, h := m.cfg, m.latency.total
	r := &reportJSON{
		Target: c.target, Mode: c.mode, Callers: c.callers, Clients: c.clients, Batch: c.batch, Keys: c.keys,
		Workload: c.workload, Dist: c.dist, Rate: c.rate, Seed: c.seed, Interrupted: interrupted,
		Seconds: math.Round(measured.Seconds()*1e3) / 1e3,
		Latency: latencyJSON{
			P50: micros(h.ValueAtPercentile(50)), P90: micros(h.ValueAtPercentile(90)),
			P99: micros(h.ValueAtPercentile(99)), P999: micros(h.ValueAtPercentile(99.9)), Max: micros(h.Max()),
		},
	}
	r.Allocations, r.Errors = m.totals()
	if s := measured.Seconds(); s > 0 {
		r.PerSecond = math.Round(float64(r.Allocations)/s*10) / 10
	}
	if m.measuring.Load() {
		r.UnsentCalls = m.unsent.Load()
		r.MissedSchedule = float64(r.UnsentCalls) > m.unsentMax()
	}
	if every := c.sampling(); every > 1 {
		r.LatencySampled = every
	}
	if v := m.verify; v != nil {
		r.Violations, r.PartlyVerified = v.count, len(v.lenient)
		r.Verified = v.count == 0
	}
	if m.firstErr != nil {
		r.FirstError = oneLine(m.firstErr)
	}
	return r
}

// unsentShareMax is the share of the scheduled calls that may remain unsent, beyond one of each caller.
const unsentShareMax = 0.01

func (m *measurement) unsentMax() float64 {
	keysPerCall, _ := m.cfg.keysPerCall()
	scheduled := m.cfg.rate / keysPerCall * m.ended.Sub(m.began).Seconds()
	return float64(m.cfg.callers) + unsentShareMax*scheduled
}

func (r *reportJSON) print(w io.Writer, format string) error {
	if format == "json" {
		e := json.NewEncoder(w)
		e.SetEscapeHTML(false)
		return e.Encode(r)
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(name, format string, args ...any) { fmt.Fprintf(t, name+"\t"+format+"\n", args...) }
	row("target", "%s, %s", r.Target, r.Mode)
	load := fmt.Sprintf("%d callers, %s keys, %s", r.Callers, thousands(float64(r.Keys)), r.Dist)
	if r.Clients > 1 {
		load = fmt.Sprintf("%d clients, %s", r.Clients, load)
	}
	if r.Workload == workloadChat {
		load += ", chat workload"
	}
	if r.Batch > 1 {
		load += fmt.Sprintf(", %d keys per call", r.Batch)
	}
	if r.Rate > 0 {
		load += ", at " + thousands(r.Rate) + "/s"
	}
	row("load", "%s", load)
	row("allocations", "%s in %.2f s", thousands(float64(r.Allocations)), r.Seconds)
	row("per second", "%s", thousands(r.PerSecond))
	if r.MissedSchedule {
		row("schedule", "MISSED: %s calls were never sent", thousands(float64(r.UnsentCalls)))
	}
	row("errors", "%s", thousands(float64(r.Errors)))
	l := r.Latency
	note := ""
	if r.LatencySampled > 0 {
		note = fmt.Sprintf(" (of one call in %d)", r.LatencySampled)
	}
	row("latency", "p50 %s  p90 %s  p99 %s  p99.9 %s  max %s%s", inMicros(l.P50), inMicros(l.P90), inMicros(l.P99), inMicros(l.P999), inMicros(l.Max), note)
	row("verified", "%s", r.conclusion())
	if r.Interrupted {
		row("interrupted", "yes")
	}
	return t.Flush()
}

func (r *reportJSON) conclusion() string {
	switch {
	case r.Violations > 0:
		return fmt.Sprintf("NO: %d violations", r.Violations)
	case !r.Verified:
		return "skipped (--no-verify)"
	case r.PartlyVerified > 0:
		return fmt.Sprintf("yes, but %d keys may lack numbers (declared gaps, calls of unknown outcome)", r.PartlyVerified)
	}
	return "yes: no duplicate, no gap, in order for every key"
}

const liveEvery = time.Second

// liveLine returns a function that redraws a progress line every second, or nil if w is not a
// terminal.
func liveLine(w io.Writer) func(*measurement) {
	if !cli.IsTerminal(w) || os.Getenv("TERM") == "dumb" {
		return nil
	}
	return func(m *measurement) { drawLive(w, m) }
}

func drawLive(w io.Writer, m *measurement) {
	m.eachSecond(func(s second) {
		fmt.Fprintf(w, "\r\x1b[K%4.0fs  %s/s  p50 %s  p99 %s  errors %d", s.at.Sub(m.began).Seconds(),
			thousands(s.perSecond), duration(s.latency.ValueAtPercentile(50)), duration(s.latency.ValueAtPercentile(99)), s.errors)
	})
	fmt.Fprint(w, "\r\x1b[K")
}

func writeSeconds(w io.Writer) func(*measurement) {
	return func(m *measurement) {
		m.eachSecond(func(s second) {
			_, _ = fmt.Fprintf(w, "%d %.0f %d %.0f %.0f %.0f\n", s.at.UnixMilli(), s.perSecond, s.errors,
				micros(s.latency.ValueAtPercentile(50)), micros(s.latency.ValueAtPercentile(99)), micros(s.latency.ValueAtPercentile(99.9)))
		})
	}
}

// A second holds the statistics for one second of a run, except that the error count is cumulative.
type second struct {
	at        time.Time
	perSecond float64
	errors    int64
	latency   *hdrhistogram.Histogram
}

func (m *measurement) eachSecond(f func(second)) {
	t := time.NewTicker(liveEvery)
	defer t.Stop()
	last, lastAt := int64(0), m.began
	for {
		select {
		case <-m.stop:
			return
		case now := <-t.C:
			total, errs := m.totals()
			f(second{now, float64(total-last) / now.Sub(lastAt).Seconds(), errs, m.latency.take()})
			last, lastAt = total, now
		}
	}
}

func inMicros(us float64) string { return duration(int64(us * 1e3)) }

func duration(ns int64) string {
	d := time.Duration(ns)
	for unit := time.Duration(1); unit < time.Hour; unit *= 10 {
		if d < 1000*unit {
			return d.Round(unit).String()
		}
	}
	return d.String()
}

func thousands(x float64) string { return humanize.Comma(int64(math.Round(x))) }
