package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/clock/monotonic"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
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
	// running is set during a check, and guards turn and misses. misses counts each seed's failed checks in a row.
	running atomic.Bool
	turn    int
	misses  map[string]int
	// sawOther is set once a seed has named another cluster.
	sawOther atomic.Bool
}

// identify uses a new connection, because an established one outlives a change of a DNS record or of a
// load balancer. It sends no token.
func (t framesTransport) identify(ctx context.Context, addr string) string {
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
		// A seed that does not answer has no vote. Nor has a provisional one, because its cluster issues nothing.
		if who, _ := frames.Identify(conn); !who.Provisional {
			return who.ClusterID
		}
	}
	return ""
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
// number yet, so it can still start in that cluster. Otherwise a restart would not help after the cluster was replaced.
//
// The cache is meant to let a client start while no seed answers, so the client waits only briefly for the first
// answer. If that answer names another cluster, the client waits for the whole vote, which takes many round trips.
func (r *routes) cacheIsStale(ctx context.Context) bool {
	if r.seeds.identify == nil || r.identity.given != "" {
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
	return r.identity.other.Swap(nil) != nil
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
	seeds, own := slices.Compact(slices.Sorted(slices.Values(r.servers))), r.identity.id()
	if !askAll && !r.nextSeedNamesOther(seeds, own) {
		return
	}
	winner := r.majorityOf(seeds, own)
	if winner == "" {
		return
	}
	if winner != own {
		r.joinOpenCluster(winner)
	}
	if r.identity.elect(winner) {
		r.opts.clusterLog.Warn("the dialled addresses lead to another cluster", "held", own, "got", winner)
		r.setLost.Give()
	}
}

// awaitOpenCluster polls the seeds for as long as the client's routes are provisional. It returns false if the
// client is closed first.
func (r *routes) awaitOpenCluster() bool {
	for r.identity.is(provisional) {
		if r.seeds.identify != nil {
			r.joinOpenCluster("")
		}
		if r.identity.is(provisional) && !notify.Pause(r.base, suspectSeedsEvery) {
			break
		}
	}
	return !r.identity.is(provisional)
}

// joinOpenCluster binds the client to the first open cluster that a seed leads to, unless the client is bound
// already. If clusterID is not empty, only that cluster qualifies.
func (r *routes) joinOpenCluster(clusterID string) {
	for _, seed := range r.servers {
		if r.identity.is(bound) {
			return
		}
		reply, err := r.routesOfSeed(seed)
		if err != nil || reply.provisional || (clusterID != "" && reply.table.ClusterID != clusterID) {
			continue
		}
		if r.identity.join(reply.table) {
			// Behind a load balancer, the established connections would stay with the former cluster.
			r.pool.close()
			r.stopSubscriptions(func(string) bool { return true })
		}
	}
}

// routesOfSeed uses a new connection, for the same reason as identify.
func (r *routes) routesOfSeed(seed string) (routesReply, error) {
	conn, err := r.opts.transport.Dial(seed, r.identity.id)
	if err != nil {
		return routesReply{}, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(r.base, r.opts.frames.dialer.Limits().Extend(seedCheckTimeout))
	defer cancel()
	return r.getRoutes(ctx, conn, &seqpb.RoutesRequest{Cluster: r.opts.cluster})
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
