package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/clock/monotonic"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// The addresses given to Dial are the seeds. An operator may point them at another cluster while the old cluster
// stays up. Calls go to discovered nodes, so they would not reveal the change. This client would then keep using the
// old cluster, and get the same numbers as a client that starts later and uses the new cluster. A client that makes
// calls or watches keys therefore asks its seeds in turn for their cluster ID, and fails while most of them name another.

const (
	seedCheckEvery   = 5 * time.Second
	seedCheckTimeout = 2 * time.Second
	// suspectSeedsEvery is the interval of checks once the client has a sign of another cluster.
	suspectSeedsEvery = time.Second
	// One address may lead to the nodes of two clusters. A stray node must not fail the client, so a
	// seed votes for another cluster only if it names that cluster seedAnswers times in a row.
	seedAnswers = 10
	seedMisses  = 3 // The client warns of a seed that has not named its cluster in this many checks.
)

// seedCheck is the state of the periodic check of the seeds' cluster ID.
type seedCheck struct {
	// identify returns the cluster ID at an address, or "". It is nil if the client does not ask.
	identify func(ctx context.Context, addr string) string
	// due is the time of the next check, as monotonic.UnixNano returns it. It is 0 before the client's first call.
	due atomic.Int64
	// suspectDue is the earliest time of the next check that a sign of another cluster starts.
	suspectDue atomic.Int64
	// elected is the other cluster that most seeds have named. It is nil again once most name the client's own.
	elected atomic.Pointer[string]
	// running is set during a check, and guards turn and misses. misses counts each seed's failed checks in a row.
	running atomic.Bool
	turn    int
	misses  map[string]int
	// sawOther is set once a seed has named another cluster.
	sawOther atomic.Bool
}

// identify uses a new connection, because an established one outlives a change of a DNS record or of a
// load balancer. It sends no token.
func (t framesTransport) identify(ctx context.Context, addr string) (id string) {
	raw, err := tcp.DialContext(ctx, "tcp", addr)
	if err != nil {
		return ""
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	conn := raw
	if t.secure != nil {
		conn, err = t.secure(raw, addr)
	}
	if err == nil {
		id, _, _ = frames.Identify(conn) // A seed that does not answer has no vote.
	}
	return id
}

// checkSeedsIfDue starts a check of the seeds if a check is due. It is called only when the client works for a call or
// a watch, so an idle client sends nothing.
func (r *routes) checkSeedsIfDue(now time.Time) {
	s, at := &r.seeds, monotonic.UnixNano(now)
	due := s.due.Load()
	if at < due || !s.due.CompareAndSwap(due, at+int64(seedCheckEvery)) {
		return
	}
	if due != 0 && s.identify != nil {
		r.spawn(func() { r.checkSeeds(false) })
	}
}

// suspectSeeds starts a vote of all seeds, unless one has just started.
func (r *routes) suspectSeeds(now time.Time) {
	s, at := &r.seeds, monotonic.UnixNano(now)
	due := s.suspectDue.Load()
	if s.identify != nil && at >= due && s.suspectDue.CompareAndSwap(due, at+int64(suspectSeedsEvery)) {
		r.spawn(func() { r.checkSeeds(true) })
	}
}

// cacheIsStale reports whether the seeds lead to another cluster than the cached routes do. The client has issued no
// number yet, so it can still start in that cluster. Otherwise a restart would not help after a rebuild.
//
// The cache is meant to let a client start while no seed answers, so the client waits only briefly for the first
// answer. If that answer names another cluster, the client waits for the whole vote, which takes many round trips.
func (r *routes) cacheIsStale(ctx context.Context) bool {
	if r.seeds.identify == nil || r.opts.clusterID != "" {
		return false
	}
	ctx, checked := context.WithCancel(ctx)
	r.spawn(func() {
		defer checked()
		r.checkSeeds(true)
	})
	brief, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	if <-brief.Done(); r.seeds.sawOther.Load() {
		<-ctx.Done()
	}
	return r.seeds.elected.Swap(nil) != nil
}

// voteOf returns the ID of the cluster that a seed steadily names, or "". For the own cluster, one answer is enough.
func (r *routes) voteOf(ctx context.Context, seed, own string) (other string) {
	for i := range seedAnswers {
		ctx, cancel := context.WithTimeout(ctx, seedCheckTimeout)
		id := r.seeds.identify(ctx, seed)
		cancel()
		if id == own {
			return own
		}
		if id == "" || (i > 0 && id != other) {
			return ""
		}
		other = id
		r.seeds.sawOther.Store(true)
	}
	return other
}

// checkSeeds holds a vote of the seeds. Unless askAll is set, it does so only if the next seed in turn names another
// cluster. If only a minority names that cluster, it has more likely reused their addresses.
func (r *routes) checkSeeds(askAll bool) {
	if !r.seeds.running.CompareAndSwap(false, true) {
		return
	}
	defer r.seeds.running.Store(false)
	seeds, own := slices.Compact(slices.Sorted(slices.Values(r.servers))), r.expectedID()
	if !askAll && !r.nextSeedNamesOther(seeds, own) {
		return
	}
	switch winner := r.majorityOf(seeds, own); winner {
	case "":
	case own:
		r.seeds.elected.Store(nil)
	default:
		if r.leaveProvisional(seeds, winner) {
			r.seeds.elected.Store(nil)
			return
		}
		if r.seeds.elected.Swap(&winner) == nil {
			r.opts.clusterLog.Warn("the dialled addresses lead to another cluster", "held", own, "got", winner)
		}
		r.setLost.Give()
	}
}

func (r *routes) nextSeedNamesOther(seeds []string, own string) bool {
	r.seeds.turn++
	seed := seeds[r.seeds.turn%len(seeds)]
	other := r.voteOf(r.base, seed, own)
	if other == own {
		delete(r.seeds.misses, seed)
		return false
	}
	if r.seeds.misses[seed]++; r.seeds.misses[seed] == seedMisses && r.base.Err() == nil {
		r.opts.clusterLog.Warn("a dialled address does not confirm the cluster's id, so the client may miss a change "+
			"of clusters; check the address", "address", seed, "held", own, "got", other)
	}
	return other != ""
}

// majorityOf returns the cluster that most seeds vote for, or "". It does not wait for the others.
func (r *routes) majorityOf(seeds []string, own string) string {
	var asked sync.WaitGroup
	defer asked.Wait()
	ctx, cancel := context.WithCancel(r.base)
	defer cancel()
	answers := make(chan string, len(seeds))
	for _, seed := range seeds {
		asked.Go(func() { answers <- r.voteOf(ctx, seed, own) })
	}
	votes := map[string]int{}
	for range seeds {
		id := <-answers
		if votes[id]++; 2*votes[id] > len(seeds) {
			return id
		}
	}
	return ""
}
