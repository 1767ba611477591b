package storelink

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A store that was bootstrapped by mistake starts empty, and would issue old numbers again. Every
// bootstrap creates a unique ID, so each AllocSvr detects this mistake by comparing the IDs of all
// stores.

const (
	// bootstrapPollEvery is the interval between polls of the stores' bootstrap IDs.
	// bootstrapPollRetry applies instead after a store did not reply.
	bootstrapPollEvery, bootstrapPollRetry = 5 * time.Second, time.Second
	// bootstrapPollTimeout limits the wait for a store's reply. An unresponsive store delays
	// startup by this long. The limit doubles after each poll that reaches it, up to
	// bootstrapPollTimeoutMax, because a new connection to a distant store takes longer.
	bootstrapPollTimeout, bootstrapPollTimeoutMax = 300 * time.Millisecond, 1200 * time.Millisecond
)

// bootstrap is a bootstrap ID with the Set that has it. The Set's name is empty if it is unknown, as in an arena.
type bootstrap struct{ cluster, set, id string }

// bootstrapOf lets the cluster ID stand in for an empty bootstrap ID.
func bootstrapOf(clusterID, set, id string) bootstrap {
	return bootstrap{clusterID, set, cmp.Or(id, clusterID)}
}

func (b bootstrap) supersedes(old bootstrap) bool {
	sameSet := b.cluster == old.cluster && (b.set == old.set || b.set == "" || old.set == "")
	return sameSet && status.Supersedes(b.id, old.id)
}

// bootstrapIDs maps each bootstrap to the addresses of the stores that reported it.
type bootstrapIDs map[bootstrap][]string

func (f bootstrapIDs) String() string {
	var out []string
	for b, addrs := range f {
		out = append(out, fmt.Sprintf("%s at %s", b.id, strings.Join(addrs, ", ")))
	}
	slices.Sort(out)
	return strings.Join(out, "; ")
}

// Routed is what a node's routes say about the stores.
type Routed struct {
	ClusterID, Set string
	// Stores has the addresses of the node's own Set, and Others those of all other Sets.
	Stores, Others []string
}

func (s *Session) watchBootstrapIDs(ctx context.Context) {
	timeout := bootstrapPollTimeout
	for ctx.Err() == nil {
		began := time.Now()
		stores, f, all := s.findStores(ctx, timeout)
		if time.Since(began) >= timeout {
			timeout = min(2*timeout, bootstrapPollTimeoutMax)
		}
		s.post(ctx, event{ids: f, stores: stores})
		wait := bootstrapPollRetry
		if all {
			wait = bootstrapPollEvery
		}
		select {
		case <-time.After(wait):
		case <-s.recheckBootstrap:
			notify.Pause(ctx, backOffMin)
		case <-ctx.Done():
		}
	}
}

// othersAskedMax limits the stores of other Sets that a node asks for the addresses of its own.
const othersAskedMax = 16

// findStores polls the stores in the settings. If none of them answers, they may have been replaced, so it polls those
// in the routes, and then those that the other Sets know. It returns the addresses of the last poll, and whether all
// of them have answered.
func (s *Session) findStores(ctx context.Context, timeout time.Duration) (stores []string, f bootstrapIDs, all bool) {
	stores = s.cfg.Stores
	f, all = s.pollBootstrapIDs(ctx, stores, nil, timeout)
	if s.recoveredElsewhere { // The old machines may return with empty disks, and bootstrap another Set.
		maps.DeleteFunc(f, func(b bootstrap, _ []string) bool { return !status.Recovered(b.id) })
	}
	if len(f) > 0 || s.cfg.Routed == nil {
		return stores, f, all
	}
	routed := s.cfg.Routed()
	pollIfNew := func(addrs []string) {
		if slices.ContainsFunc(addrs, func(addr string) bool { return !slices.Contains(stores, addr) }) {
			stores = addrs
			f, all = s.pollBootstrapIDs(ctx, stores, &routed, timeout)
		}
	}
	if pollIfNew(routed.Stores); len(f) == 0 {
		var told []string
		others := routed.Others[:min(len(routed.Others), othersAskedMax)]
		for _, rep := range s.askStores(ctx, others, &seqpb.FoundingRequest{StoresOf: routed.Set}, timeout) {
			if rep.GetClusterId() == routed.ClusterID {
				told = append(told, rep.GetStores()...)
			}
		}
		pollIfNew(slices.Compact(slices.Sorted(slices.Values(told))))
	}
	for b := range f {
		s.recoveredElsewhere = s.recoveredElsewhere || status.Recovered(b.id)
	}
	return stores, f, all
}

// pollBootstrapIDs asks the stores for their bootstrap IDs. Nobody has vouched for an address that is not from the
// settings, and another cluster or Set may have it by now. If only is not nil, such a store counts as silent.
func (s *Session) pollBootstrapIDs(ctx context.Context, stores []string, only *Routed, timeout time.Duration) (f bootstrapIDs, all bool) {
	f, all = bootstrapIDs{}, true
	for i, rep := range s.askStores(ctx, stores, &seqpb.FoundingRequest{}, timeout) {
		b := bootstrapOf(rep.GetClusterId(), rep.GetSet(), rep.GetFounding())
		if b.id == "" || only != nil && (b.cluster != only.ClusterID || b.set != only.Set) {
			all = false
			continue
		}
		f[b] = append(f[b], stores[i])
	}
	return f, all
}

// askStores asks the stores at once. The reply of a store that does not answer is nil.
func (s *Session) askStores(ctx context.Context, stores []string, q *seqpb.FoundingRequest, timeout time.Duration) []*seqpb.FoundingReply {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return notify.Parallel(stores, func(addr string) *seqpb.FoundingReply {
		conn, err := s.cfg.Dial(addr)
		if err != nil {
			return nil
		}
		defer conn.Close()
		if rep, err := conn.Founding(ctx, q); err == nil {
			return rep
		}
		return nil
	})
}

// own returns the bootstrap to which the session belongs.
func (m *machine) own() bootstrap { return bootstrapOf(m.id.ClusterID, m.set, m.id.BootstrapID) }

// handleBootstrapIDs checks that the stores report the same bootstrap ID. The session connects to a
// leader only after this check passes.
//
// A new session requires all replies to agree. An existing session needs only a majority of the
// stores to report its own ID, so that one misconfigured store does not stop the Set.
func (m *machine) handleBootstrapIDs(now time.Duration, f bootstrapIDs) []action {
	contested := m.contested
	m.contested = nil
	for b := range f {
		if b.id == m.own().id {
			m.set = b.set
		}
	}
	own := m.own()
	m.dropSuperseded(f)
	// A rejection needs no remedy if it came from a store that missed a recovery, or from a recovered
	// one. Without replies that cannot be told, and the next rejection starts another poll.
	if status.Recovered(own.id) || len(f) == 0 {
		contested = nil
	}
	one := len(f) == 1
	ownPrevails := (one && f[own] != nil) || 2*len(f[own]) > len(m.stores)
	switch {
	case m.phase == finished:
		return nil
	case len(f) == 0:
		// No store replied, so keep the result of the previous bootstrap ID check.
	case own.id == "" && one, own.id != "" && ownPrevails:
		if m.barred {
			m.barred, m.phase = false, checkingBootstrap
		}
	case one && m.superseded(own):
		// A recovery advances every counter past this node's numbers, so its arena is not needed.
		return m.forget(now, fmt.Sprintf("the Set was recovered: its stores have bootstrap ID %v, the session had %s", f, own.id))
	case one:
		return []action{outlived{ids: f}}
	default:
		return m.suspend(now, fmt.Sprintf("the stores have different bootstrap IDs (%v): make sure that stores and peers "+
			"name the same nodes everywhere, and wipe the stores that were bootstrapped by mistake", f))
	}
	var out []action
	if contested != nil {
		out = append(out, refused{err: contested})
	}
	if m.phase == checkingBootstrap {
		out = append(out, m.try(now)...)
	}
	return out
}

// dropSuperseded removes the replies of stores that missed a disaster recovery. It uses every ID
// that this node has seen, because the recovered stores may be absent from this poll.
func (m *machine) dropSuperseded(f bootstrapIDs) {
	if m.bugs.ForgetRecoveries {
		m.recoveries = nil
	}
	for b := range f {
		m.note(b)
	}
	maps.DeleteFunc(f, func(b bootstrap, _ []string) bool { return m.superseded(b) })
}

// note remembers a bootstrap if it is from a recovery.
func (m *machine) note(b bootstrap) {
	if status.Recovered(b.id) && !slices.Contains(m.recoveries, b) {
		m.recoveries = append(m.recoveries, b)
	}
}

func (m *machine) superseded(b bootstrap) bool {
	return slices.ContainsFunc(m.recoveries, func(r bootstrap) bool { return r.supersedes(b) })
}

// suspend revokes the lease and stops serving until the stores report acceptable bootstrap IDs.
func (m *machine) suspend(now time.Duration, why string) []action {
	m.revoke()
	m.barred = true
	err := &RefusedError{Code: seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING, Message: why}
	return append([]action{refused{err: err}}, m.leaveStream(now)...)
}

// forget discards the session and registers a new one. It is used after the Set was recovered, or
// wiped and bootstrapped again.
func (m *machine) forget(now time.Duration, why string) []action {
	out := m.lose(why)
	m.id, m.set, m.barred = Identity{}, "", false
	return append(out, m.leaveStream(now)...)
}
