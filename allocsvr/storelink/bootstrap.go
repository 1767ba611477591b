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

// bootstrapIDs maps each bootstrap ID to the addresses of the stores that reported it.
type bootstrapIDs map[string][]string

// nameOf returns the bootstrap ID, or the cluster ID if the bootstrap ID is empty.
func nameOf(clusterID, bootstrapID string) string { return cmp.Or(bootstrapID, clusterID) }

func (f bootstrapIDs) String() string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		out = append(out, fmt.Sprintf("%s at %s", name, strings.Join(f[name], ", ")))
	}
	return strings.Join(out, "; ")
}

func (s *Session) watchBootstrapIDs(ctx context.Context) {
	timeout := bootstrapPollTimeout
	for ctx.Err() == nil {
		began := time.Now()
		stores := s.cfg.Stores
		f, all := s.pollBootstrapIDs(ctx, stores, "", timeout)
		if len(f) == 0 && s.cfg.RoutedStores != nil {
			// Nobody has vouched for these addresses, so another cluster may have them by now.
			clusterID, routed := s.cfg.RoutedStores()
			if slices.ContainsFunc(routed, func(addr string) bool { return !slices.Contains(s.cfg.Stores, addr) }) {
				stores = routed
				f, all = s.pollBootstrapIDs(ctx, stores, clusterID, timeout)
			}
		}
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

// pollBootstrapIDs asks the stores at once. If clusterID is not empty, a store of another cluster counts as silent.
func (s *Session) pollBootstrapIDs(ctx context.Context, stores []string, clusterID string, timeout time.Duration) (f bootstrapIDs, all bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	type answer struct{ addr, name string }
	answers := make(chan answer, len(stores))
	for _, addr := range stores {
		s.wg.Go(func() {
			name := ""
			if rep, err := s.queryBootstrapID(ctx, addr); err == nil && (clusterID == "" || rep.ClusterId == clusterID) {
				name = nameOf(rep.ClusterId, rep.Founding)
			}
			answers <- answer{addr, name}
		})
	}
	f, all = bootstrapIDs{}, true
	for range stores {
		if a := <-answers; a.name != "" {
			f[a.name] = append(f[a.name], a.addr)
		} else {
			all = false
		}
	}
	for _, at := range f {
		slices.Sort(at)
	}
	return f, all
}

func (s *Session) queryBootstrapID(ctx context.Context, addr string) (*seqpb.FoundingReply, error) {
	conn, err := s.cfg.Dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Founding(ctx, &seqpb.FoundingRequest{})
}

// handleBootstrapIDs checks that the stores report the same bootstrap ID. The session connects to a
// leader only after this check passes.
//
// A new session requires all replies to agree. An existing session needs only a majority of the
// stores to report its own ID, so that one misconfigured store does not stop the Set.
func (m *machine) handleBootstrapIDs(now time.Duration, f bootstrapIDs) []action {
	own, contested := nameOf(m.id.ClusterID, m.id.BootstrapID), m.contested
	m.contested = nil
	m.dropSuperseded(f)
	// A rejection needs no remedy if it came from a store that missed a recovery, or from a recovered
	// one. Without replies that cannot be told, and the next rejection starts another poll.
	if status.Recovered(own) || len(f) == 0 {
		contested = nil
	}
	one := len(f) == 1
	ownPrevails := (one && f[own] != nil) || 2*len(f[own]) > len(m.stores)
	switch {
	case m.phase == finished:
		return nil
	case len(f) == 0:
		// No store replied, so keep the result of the previous bootstrap ID check.
	case own == "" && one, own != "" && ownPrevails:
		if m.barred {
			m.barred, m.phase = false, checkingBootstrap
		}
	case one && (m.lineage.Superseded(own) || status.MayHaveReplaced(slices.Collect(maps.Keys(f))[0], own)):
		// A recovery advances every counter past this node's numbers, so its arena is not needed.
		return m.forget(now, fmt.Sprintf("the Set was recovered: its stores have bootstrap ID %v, the session had %s", f, own))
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
		m.lineage = status.Lineage{}
	}
	for id := range f {
		m.lineage.Note(id)
	}
	maps.DeleteFunc(f, func(id string, _ []string) bool { return m.lineage.Superseded(id) })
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
	m.id, m.barred = Identity{}, false
	return append(out, m.leaveStream(now)...)
}
