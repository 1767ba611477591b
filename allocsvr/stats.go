package allocsvr

import (
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/certs/expiry"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Stats is what there is to know of a Server at a moment.
type Stats struct {
	Node    string
	Set     string
	Session terms.SessionID
	// Serving sections; Closing ones are being handed back.
	Serving, Closing int
	// Keys held, and the arena's bytes of its limit.
	Keys                   int64
	ArenaBytes, ArenaLimit int64
	// Allocated numbers since the session began; Rate a second, smoothed.
	Allocated uint64
	Rate      float64
	// Raises that a caller waited for, Prefetches that nobody did.
	Raises, Prefetches uint64
	// Steps of the raises that came about, by space.
	Steps []sections.SpaceSteps
	// ColdWaits are requests that had to wait, Waiting those that do now.
	// ColdLooks at single keys they took, and Crowded are those that wait for room in the arena.
	ColdWaits, ColdLooks uint64
	Waiting, Crowded     int64
	// Watched keys, of all subscriptions.
	Watched int64
	// Busy are refusals for want of room in a queue.
	Busy uint64
	// Discontinuities declared to callers.
	Discontinuities uint64
	// Released sections.
	Released uint64
	// Evicted keys were handed back for being idle, or for want of room; those
	// Returning are on their way.
	Evicted   uint64
	Returning int64
	// Windows of request ids: WindowsSent along with released sections, WindowsUnsent
	// that could not be, WindowsTaken over with sections that came.
	WindowsSent, WindowsUnsent, WindowsTaken uint64
	// RequestIDs are remembered, of RequestIDsMax at most, in RequestIDBytes;
	// RequestIDsForgotten made room for others.
	RequestIDs, RequestIDsMax int
	RequestIDBytes            int64
	RequestIDsForgotten       uint64
	// RequestWindowEffective is below RequestWindow while request IDs are evicted early.
	RequestWindowEffective, RequestWindow time.Duration
	// Batches of operations sent and repeated, and operations queued now.
	Batches, BatchRetries uint64
	Queued                int
	LeaseRemaining        time.Duration
	// Heartbeat is how long the last one took until the store group's leader had answered it.
	Heartbeat time.Duration
}

// Stats looks at everything once.
func (s *Server) Stats() Stats {
	q, a, win := s.queue.Stats(), s.arena.Stats(), s.window.Stats()
	st := Stats{
		Node: s.cfg.Node, Keys: a.Keys, ArenaBytes: a.Bytes, ArenaLimit: a.Limit,
		Raises: s.held.Raises.Load(), Prefetches: s.held.Prefetches.Load(), ColdWaits: s.issued.ColdWaits.Load(), ColdLooks: s.issued.ColdLooks.Load(),
		Waiting: s.issued.Waiting.Load(), Crowded: s.issued.Crowded.Load(), Watched: s.issued.Watched.Load(), Busy: s.issued.Busy.Load() + q.Refused, Discontinuities: s.held.Discontinuities.Load(),
		Released: s.held.Released.Load(), Evicted: s.held.Evicted.Load(), Returning: s.held.Returning.Load(), Batches: q.Batches, BatchRetries: q.Retries, Queued: q.Queued,
		LeaseRemaining: s.session.Remaining(), Heartbeat: s.session.Heartbeat(), Rate: s.load.lastRate(),
		RequestIDs: win.Entries, RequestIDsMax: win.EntriesMax, RequestIDBytes: win.Bytes, RequestIDsForgotten: win.Forgotten,
		WindowsSent: s.held.WindowsSent.Load(), WindowsUnsent: s.held.WindowsUnsent.Load(), WindowsTaken: s.held.WindowsTaken.Load(),
	}
	st.RequestWindowEffective, st.RequestWindow = s.window.Retention(uint64(time.Now().UnixMilli()))
	st.Allocated = s.held.Exact.Load()
	sv := s.serving.Load()
	if sv == nil {
		return st
	}
	st.Set, st.Session, st.Steps = sv.Set(), sv.Session(), sv.Spaces().Steps()
	for i := range sv.All() {
		sec := &sv.All()[i]
		st.Allocated += sec.Taken()
		switch ph, _ := sec.State(); ph {
		case sections.Serving:
			st.Serving++
		case sections.Closing:
			st.Closing++
		}
	}
	return st
}

// rateMemory is the time constant of the smoothed rates: long enough not to
// make sections move for a burst, short enough to follow a shift of the load.
const rateMemory = 10 * time.Second

// load is what a heartbeat reports.
type load struct {
	keys        int64
	rate        float64
	section     []uint32
	sectionKeys []uint64
	sectionRate []float32
}

// loadBook computes rates between looks. One look at a time.
type loadBook struct {
	mu   sync.Mutex
	sv   *serving
	last time.Time
	rate float64 // of all sections, at the last look
	// sections by their numbers: smoothed rates, and what was taken at the last look.
	sections []sectionRate
	// exact is of exact spaces, whose numbers belong to no section.
	exact sectionRate
}

type sectionRate struct {
	rate  float64
	taken uint64
}

// look reports the sections that serve, and moves their rates on.
func (b *loadBook) look(a *arena.Arena, sv *serving) load {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	dt := now.Sub(b.last).Seconds()
	if b.sv != sv {
		b.sv, b.last, dt, b.sections = sv, now, 0, make([]sectionRate, len(sv.All()))
	}
	weight := 1 - math.Exp(-dt/rateMemory.Seconds())
	if exact := sv.ExactIssued(); dt > 0 {
		b.exact = sectionRate{taken: exact, rate: b.exact.rate + weight*(float64(exact-b.exact.taken)/dt-b.exact.rate)}
	}
	l := load{rate: b.exact.rate}
	for i := range sv.All() {
		sec, of := &sv.All()[i], &b.sections[i]
		taken := sec.Taken()
		if dt > 0 {
			of.rate += weight * (float64(taken-of.taken)/dt - of.rate)
			of.taken = taken
		}
		if !sec.Open() {
			continue
		}
		keys := a.SectionKeys(sec.No())
		if keys == 0 {
			continue
		}
		l.keys += keys
		l.rate += of.rate
		l.section = append(l.section, uint32(sec.No()))
		l.sectionKeys = append(l.sectionKeys, uint64(keys))
		l.sectionRate = append(l.sectionRate, float32(of.rate))
	}
	b.last, b.rate = now, l.rate
	return l
}

// lastRate is the rate at the last look, which the heartbeats take.
func (b *loadBook) lastRate() float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.rate
}

// stepsPB is what a heartbeat says of them.
func stepsPB(all []sections.SpaceSteps) []*seqpb.SpaceSteps {
	var pbs []*seqpb.SpaceSteps
	for _, l := range all {
		pbs = append(pbs, &seqpb.SpaceSteps{
			Space: l.Space, Adaptive: l.Steps.Adaptive, Min: uint64(l.Steps.Least()), Max: uint64(l.Steps.Largest()),
			TargetMs: uint64(l.Steps.Target.Milliseconds()), Raises: l.Raises, Numbers: l.Numbers,
		})
	}
	return pbs
}

// metric is one number of Stats as Prometheus sees it.
type metric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*Stats) float64
}

func counter(name, help string, f func(*Stats) float64) metric {
	return metric{prometheus.NewDesc("seqsvr_alloc_"+name, help, nil, nil), prometheus.CounterValue, f}
}

func gauge(name, help string, f func(*Stats) float64) metric {
	return metric{prometheus.NewDesc("seqsvr_alloc_"+name, help, nil, nil), prometheus.GaugeValue, f}
}

var metrics = []metric{
	counter("numbers_total", "Numbers issued in this session.", func(s *Stats) float64 { return float64(s.Allocated) }),
	gauge("numbers_per_second", "Numbers issued per second, smoothed.", func(s *Stats) float64 { return s.Rate }),
	counter("raises_total", "Range reservations that a caller waited for.", func(s *Stats) float64 { return float64(s.Raises) }),
	counter("prefetches_total", "Range reservations made in advance (prefetches).", func(s *Stats) float64 { return float64(s.Prefetches) }),
	counter("cold_waits_total", "Requests that waited for the store group.", func(s *Stats) float64 { return float64(s.ColdWaits) }),
	counter("cold_looks_total", "Checks of individual keys that requests waited for.", func(s *Stats) float64 { return float64(s.ColdLooks) }),
	gauge("waiting", "Requests currently waiting.", func(s *Stats) float64 { return float64(s.Waiting) }),
	gauge("waiting_for_room", "Requests currently waiting for free space in the arena.", func(s *Stats) float64 { return float64(s.Crowded) }),
	gauge("watched_keys", "Keys watched across all subscriptions.", func(s *Stats) float64 { return float64(s.Watched) }),
	counter("busy_total", "Refusals because a queue was full.", func(s *Stats) float64 { return float64(s.Busy) }),
	counter("discontinuities_total", "Gaps reported to callers.", func(s *Stats) float64 { return float64(s.Discontinuities) }),
	counter("released_sections_total", "Sections released.", func(s *Stats) float64 { return float64(s.Released) }),
	counter("evicted_keys_total", "Keys evicted because they were idle or the arena was short of space.", func(s *Stats) float64 { return float64(s.Evicted) }),
	gauge("returning_keys", "Keys whose release is not acknowledged yet.", func(s *Stats) float64 { return float64(s.Returning) }),
	gauge("request_ids", "Request IDs in the deduplication cache.", func(s *Stats) float64 { return float64(s.RequestIDs) }),
	gauge("request_ids_limit", "Capacity of the deduplication cache, in request IDs.", func(s *Stats) float64 { return float64(s.RequestIDsMax) }),
	gauge("request_id_bytes", "Memory used by the deduplication cache, inside and outside the arena.", func(s *Stats) float64 { return float64(s.RequestIDBytes) }),
	gauge("request_window_effective_seconds", "Age of the youngest request ID that was evicted early, or the configured window if there is none.", func(s *Stats) float64 { return s.RequestWindowEffective.Seconds() }),
	gauge("request_window_seconds", "Configured deduplication window; during early eviction, that of the space most affected.", func(s *Stats) float64 { return s.RequestWindow.Seconds() }),
	counter("request_ids_forgotten_total", "Request IDs evicted because the deduplication cache was full.", func(s *Stats) float64 { return float64(s.RequestIDsForgotten) }),
	counter("windows_sent_total", "Deduplication caches sent to a section's next owner.", func(s *Stats) float64 { return float64(s.WindowsSent) }),
	counter("windows_unsent_total", "Deduplication caches that could not be sent to a section's next owner.", func(s *Stats) float64 { return float64(s.WindowsUnsent) }),
	counter("windows_taken_total", "Deduplication caches received from a section's previous owner.", func(s *Stats) float64 { return float64(s.WindowsTaken) }),
	counter("batches_total", "Batches committed by the store group.", func(s *Stats) float64 { return float64(s.Batches) }),
	counter("batch_retries_total", "Batches retried because their outcome was unknown.", func(s *Stats) float64 { return float64(s.BatchRetries) }),
	gauge("queued_operations", "Operations waiting for the store group.", func(s *Stats) float64 { return float64(s.Queued) }),
	gauge("keys", "Keys held.", func(s *Stats) float64 { return float64(s.Keys) }),
	gauge("arena_bytes", "Arena in use.", func(s *Stats) float64 { return float64(s.ArenaBytes) }),
	gauge("arena_limit_bytes", "Effective arena limit: arena_max_mb, or less if the file system is short of space.", func(s *Stats) float64 { return float64(s.ArenaLimit) }),
	gauge("sections_serving", "Sections served.", func(s *Stats) float64 { return float64(s.Serving) }),
	gauge("sections_closing", "Sections being released.", func(s *Stats) float64 { return float64(s.Closing) }),
	gauge("lease_remaining_seconds", "Time left on the lease.", func(s *Stats) float64 { return s.LeaseRemaining.Seconds() }),
	gauge("heartbeat_seconds", "How long the last heartbeat took to be answered.", func(s *Stats) float64 { return s.Heartbeat.Seconds() }),
}

var stepDesc = prometheus.NewDesc("seqsvr_alloc_step",

	"Size of range reservations in this session, by space.", []string{"space"}, nil)

type collector struct{ s *Server }

// Collector presents Stats to a Prometheus registry of the caller's.
func (s *Server) Collector() prometheus.Collector { return collector{s} }

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range metrics {
		ch <- m.desc
	}
	ch <- stepDesc
	ch <- expiry.Desc
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	expiry.Collect(c.s.cfg.Certificate, ch)
	st := c.s.Stats()
	for _, m := range metrics {
		ch <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(&st))
	}
	for _, l := range st.Steps {
		ch <- prometheus.MustNewConstHistogram(stepDesc, l.Raises, float64(l.Numbers), l.UpTo, l.Space)
	}
}
