package allocsvr

import (
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Stats is a snapshot of a Server's counters and gauges.
type Stats struct {
	// Serving is the number of sections being served, and Closing the number being handed over.
	Serving, Closing int
	// Keys is the number of keys in the arena.
	Keys                   int64
	ArenaBytes, ArenaLimit int64
	// Allocated counts the numbers issued since the session began. Rate is the smoothed number
	// issued per second.
	Allocated uint64
	Rate      float64
	// Reservations counts the range reservations that a caller waited for, and Prefetches those made in
	// advance.
	Reservations, Prefetches uint64
	// Steps summarizes the sizes of completed range reservations, per space.
	Steps []sections.SpaceSteps
	// ColdWaits counts the requests that had to wait, and ColdLooks counts the checks of their
	// keys. Waiting is the number of requests that are waiting now. Crowded is the number that are
	// waiting for free memory.
	ColdWaits, ColdLooks uint64
	Waiting, Crowded     int64
	// Watched is the total number of keys across all subscriptions.
	Watched int64
	// watchStreams counts the open watch streams. feedLag and feedRestarts describe the change feed.
	watchStreams int64
	feedLag      time.Duration
	feedRestarts uint64
	// Busy counts rejections caused by a full queue.
	Busy uint64
	// Discontinuities counts the gaps reported to callers.
	Discontinuities uint64
	// Released counts the sections that this node has given up.
	Released uint64
	// Loaded counts the counters that arrived with their sections, and Spilled those that did not fit.
	Loaded, Spilled uint64
	// Evicted counts the keys removed from memory because they were idle or memory was full.
	// Returning is the number of evictions that the stores have not confirmed yet.
	Evicted   uint64
	Returning int64
	// WindowsSent counts the deduplication caches sent to a section's next owner, and WindowsUnsent
	// those that could not be sent. WindowsTaken counts those received.
	WindowsSent, WindowsUnsent, WindowsTaken uint64
	// RequestIDs describes the deduplication cache.
	RequestIDs requestid.Stats
	// RequestWindow is the configured retention period of request IDs. RequestWindowEffective is
	// the actual period, which is shorter while a full cache evicts IDs early.
	RequestWindowEffective, RequestWindow time.Duration
	// Queue describes the batches to the stores.
	Queue          storelink.Stats
	LeaseRemaining time.Duration
	// Heartbeat is the round-trip time of the last heartbeat to the store leader.
	Heartbeat time.Duration
}

// Stats returns a snapshot of the server's statistics.
func (s *Server) Stats() Stats {
	a, sec, issued := s.arena.Stats(), &s.sectionCounters, &s.issueCounters
	st := Stats{
		Keys: a.Keys, ArenaBytes: a.Bytes, ArenaLimit: a.Limit, Allocated: sec.Exact.Load(), Rate: s.load.lastRate(),
		Reservations: sec.Reservations.Load(), Prefetches: sec.Prefetches.Load(), Discontinuities: sec.Discontinuities.Load(),
		Released: sec.Released.Load(), Loaded: sec.Loaded.Load(), Spilled: sec.Spilled.Load(), Evicted: sec.Evicted.Load(), Returning: sec.Returning.Load(),
		WindowsSent: sec.WindowsSent.Load(), WindowsUnsent: sec.WindowsUnsent.Load(), WindowsTaken: sec.WindowsTaken.Load(),
		ColdWaits: issued.ColdWaits.Load(), ColdLooks: issued.ColdLooks.Load(), Waiting: issued.Waiting.Load(), Crowded: issued.Crowded.Load(),
		Watched: issued.Watched.Load(), watchStreams: s.watchLimits.Streams.Load(), feedLag: issued.Feed.Lag(), feedRestarts: issued.Feed.Restarts.Load(),
		RequestIDs: s.window.Stats(), Queue: s.queue.Stats(), LeaseRemaining: s.session.Remaining(), Heartbeat: s.session.Heartbeat(),
	}
	st.Busy = issued.Busy.Load() + st.Queue.Refused
	st.RequestWindowEffective, st.RequestWindow = s.window.Retention(s.window.Now())
	sv := s.serving.Load()
	if sv == nil {
		return st
	}
	st.Steps = sv.Spaces().Steps()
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

// rateMemory is the time constant of the smoothed rates. It is long enough that a burst does not
// trigger rebalancing, and short enough to follow a lasting change in load.
const rateMemory = 10 * time.Second

// loadTracker computes smoothed allocation rates from successive samples.
type loadTracker struct {
	mu   sync.Mutex
	sv   *serving
	last time.Time
	rate float64
	// indexed by section number
	sections []sectionRate
	// Keys in exact spaces, where the stores commit every allocation, are not counted in any
	// section's rate.
	exact sectionRate
}

type sectionRate struct {
	rate  float64
	taken uint64
}

// sample updates the smoothed rates and adds the load of the serving sections to a heartbeat. exact counts the
// numbers of exact spaces that were issued through this node since the process started.
func (b *loadTracker) sample(hb *seqpb.Heartbeat, a *arena.Arena, sv *serving, exact uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	dt := now.Sub(b.last).Seconds()
	if b.sv != sv {
		b.sv, b.last, dt, b.sections = sv, now, 0, make([]sectionRate, len(sv.All()))
	}
	weight := 1 - math.Exp(-dt/rateMemory.Seconds())
	if dt > 0 {
		b.exact = sectionRate{taken: exact, rate: b.exact.rate + weight*(float64(exact-b.exact.taken)/dt-b.exact.rate)}
	}
	hb.Rate = b.exact.rate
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
		hb.Keys += uint64(keys)
		hb.Rate += of.rate
		hb.Section = append(hb.Section, uint32(sec.No()))
		hb.SectionKeys = append(hb.SectionKeys, uint64(keys))
		hb.SectionRate = append(hb.SectionRate, float32(of.rate))
	}
	b.last, b.rate = now, hb.Rate
}

func (b *loadTracker) lastRate() float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.rate
}

// metric exposes one field of Stats to Prometheus.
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
	counter("raises_total", "Range reservations that a caller waited for.", func(s *Stats) float64 { return float64(s.Reservations) }),
	counter("prefetches_total", "Range reservations made in advance (prefetches).", func(s *Stats) float64 { return float64(s.Prefetches) }),
	counter("cold_waits_total", "Requests that waited for the store group.", func(s *Stats) float64 { return float64(s.ColdWaits) }),
	counter("cold_looks_total", "Checks of individual keys that requests waited for.", func(s *Stats) float64 { return float64(s.ColdLooks) }),
	gauge("waiting", "Requests currently waiting.", func(s *Stats) float64 { return float64(s.Waiting) }),
	gauge("waiting_for_room", "Requests currently waiting for free space in the arena.", func(s *Stats) float64 { return float64(s.Crowded) }),
	gauge("watched_keys", "Keys watched across all subscriptions.", func(s *Stats) float64 { return float64(s.Watched) }),
	gauge("watch_streams", "Open watch streams, of all protocols.", func(s *Stats) float64 { return float64(s.watchStreams) }),
	gauge("watch_feed_lag_seconds", "How long the feed of exact spaces has been behind the stores; 0 while it is up to date or not needed.", func(s *Stats) float64 { return s.feedLag.Seconds() }),
	counter("watch_feed_restarts_total", "Times that the feed lost its position, and the watched keys of exact spaces were read again.", func(s *Stats) float64 { return float64(s.feedRestarts) }),
	counter("busy_total", "Refusals because a queue was full.", func(s *Stats) float64 { return float64(s.Busy) }),
	counter("discontinuities_total", "Gaps reported to callers.", func(s *Stats) float64 { return float64(s.Discontinuities) }),
	counter("released_sections_total", "Sections released.", func(s *Stats) float64 { return float64(s.Released) }),
	counter("evicted_keys_total", "Keys evicted because they were idle or the arena was short of space.", func(s *Stats) float64 { return float64(s.Evicted) }),
	gauge("returning_keys", "Keys whose release is not acknowledged yet.", func(s *Stats) float64 { return float64(s.Returning) }),
	gauge("request_ids", "Request IDs in the deduplication cache.", func(s *Stats) float64 { return float64(s.RequestIDs.Entries) }),
	gauge("request_ids_limit", "Capacity of the deduplication cache, in request IDs.", func(s *Stats) float64 { return float64(s.RequestIDs.EntriesMax) }),
	gauge("request_id_bytes", "Memory used by the deduplication cache, inside and outside the arena.", func(s *Stats) float64 { return float64(s.RequestIDs.Bytes) }),
	gauge("request_window_effective_seconds", "Age of the youngest request ID that was evicted early, or the configured window if there is none.", func(s *Stats) float64 { return s.RequestWindowEffective.Seconds() }),
	gauge("request_window_seconds", "Configured deduplication window; during early eviction, that of the space most affected.", func(s *Stats) float64 { return s.RequestWindow.Seconds() }),
	counter("request_ids_forgotten_total", "Request IDs evicted because the deduplication cache was full.", func(s *Stats) float64 { return float64(s.RequestIDs.Forgotten) }),
	counter("handover_keys_loaded_total", "Counters that arrived with their sections and are served from memory.", func(s *Stats) float64 { return float64(s.Loaded) }),
	counter("handover_keys_spilled_total", "Counters that arrived with their sections, did not fit in the arena, and were written to the stores.", func(s *Stats) float64 { return float64(s.Spilled) }),
	counter("windows_sent_total", "Deduplication caches sent to a section's next owner.", func(s *Stats) float64 { return float64(s.WindowsSent) }),
	counter("windows_unsent_total", "Deduplication caches that could not be sent to a section's next owner.", func(s *Stats) float64 { return float64(s.WindowsUnsent) }),
	counter("windows_taken_total", "Deduplication caches received from a section's previous owner.", func(s *Stats) float64 { return float64(s.WindowsTaken) }),
	counter("batches_total", "Batches committed by the store group.", func(s *Stats) float64 { return float64(s.Queue.Batches) }),
	counter("batch_retries_total", "Batches retried because their outcome was unknown.", func(s *Stats) float64 { return float64(s.Queue.Retries) }),
	gauge("queued_operations", "Operations waiting for the store group.", func(s *Stats) float64 { return float64(s.Queue.Queued) }),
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

var setDesc = prometheus.NewDesc("seqsvr_set_info", "The Set of this node; always 1.", []string{"set"}, prometheus.Labels{"tier": "alloc"})

type collector struct{ s *Server }

// Collector returns a Prometheus collector for Stats, which the caller registers.
func (s *Server) Collector() prometheus.Collector { return collector{s} }

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range metrics {
		ch <- m.desc
	}
	ch <- stepDesc
	ch <- setDesc
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	if set, _ := c.s.SetAndLeader(); set != "" {
		ch <- prometheus.MustNewConstMetric(setDesc, prometheus.GaugeValue, 1, set)
	}
	st := c.s.Stats()
	for _, m := range metrics {
		ch <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(&st))
	}
	for _, l := range st.Steps {
		ch <- prometheus.MustNewConstHistogram(stepDesc, l.Reservations, float64(l.Numbers), l.UpTo, l.Space)
	}
}
