package storelink

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A store that was founded on its own, or anew, answers as if nothing had ever been
// issued. No store knows that of another one, so whoever serves asks all of them.

const (
	// foundingsEvery is how often the stores are asked of which founding they are,
	// foundingsAgain how soon after a round in which one was silent.
	foundingsEvery, foundingsAgain = 5 * time.Second, time.Second
	// foundingsPatience bounds the wait for a store's answer: a dead one holds up the start for so long.
	foundingsPatience = 300 * time.Millisecond
)

// foundings are what the stores named that have answered, each with their addresses.
type foundings map[string][]string

// nameOf a founding; of a Set that has none, the cluster's id.
func nameOf(clusterID, founding string) string { return cmp.Or(founding, clusterID) }

func (f foundings) String() string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		out = append(out, fmt.Sprintf("%s at %s", name, strings.Join(f[name], ", ")))
	}
	return strings.Join(out, "; ")
}

// watchFoundings asks again and again until ctx ends.
func (s *Session) watchFoundings(ctx context.Context) {
	for ctx.Err() == nil {
		f, all := s.askFoundings(ctx)
		s.post(ctx, event{foundings: f})
		wait := foundingsAgain
		if all {
			wait = foundingsEvery
		}
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-s.doubt:
			t.Reset(backOffMin)
			select {
			case <-t.C:
			case <-ctx.Done():
			}
		case <-ctx.Done():
		}
		t.Stop()
	}
}

// askFoundings asks all stores at once. all: none was silent.
func (s *Session) askFoundings(ctx context.Context) (f foundings, all bool) {
	ctx, cancel := context.WithTimeout(ctx, foundingsPatience)
	defer cancel()
	type answer struct{ addr, name string }
	answers := make(chan answer, len(s.cfg.Stores))
	for _, addr := range s.cfg.Stores {
		s.wg.Go(func() {
			name := ""
			if rep, err := s.askFounding(ctx, addr); err == nil {
				name = nameOf(rep.ClusterId, rep.Founding)
			}
			answers <- answer{addr, name}
		})
	}
	f, all = foundings{}, true
	for range s.cfg.Stores {
		if a := <-answers; a.name != "" {
			f[a.name] = append(f[a.name], a.addr)
		} else {
			all = false
		}
	}
	for name, at := range f {
		slices.Sort(at)
		// A store that missed a recovery has no say.
		maps.DeleteFunc(f, func(other string, _ []string) bool { return status.Supersedes(name, other) })
	}
	return f, all
}

func (s *Session) askFounding(ctx context.Context, addr string) (*seqpb.FoundingReply, error) {
	conn, err := s.cfg.Dial(addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Founding(ctx, &seqpb.FoundingRequest{})
}

// asked: the stores that answer are of these foundings. Only then does the machine look
// for a leader. A process that is of no founding yet needs all of them to be of one. Else
// it is enough if more than half of all stores are of its own: a single store that went
// astray does not stop a Set.
func (m *machine) asked(now time.Duration, f foundings) []action {
	own, contested := nameOf(m.id.ClusterID, m.id.Founding), m.contested
	m.contested = nil
	switch one := len(f) == 1; {
	case m.phase == over:
		return nil
	case len(f) == 0:
		// Nobody says anything: what was known holds.
	case own == "" && one, own != "" && (one && f[own] != nil || 2*len(f[own]) > len(m.stores)):
		if m.barred {
			m.barred, m.phase = false, unasked
		}
	case one:
		return []action{outlived{foundings: f}}
	default:
		return m.bar(now, fmt.Sprintf("the stores have different bootstrap IDs (%v): make sure that stores and peers "+
			"name the same nodes everywhere, and wipe the stores that were bootstrapped by mistake", f))
	}
	var out []action
	if contested != nil {
		out = append(out, refused{err: contested})
	}
	if m.phase == unasked {
		out = append(out, m.try(now)...)
	}
	return out
}

// bar has nothing served until the stores say something else.
func (m *machine) bar(now time.Duration, why string) []action {
	m.revoke()
	m.barred = true
	err := &RefusedError{Code: seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING, Message: why}
	return append([]action{refused{err: err}}, m.leaveStream(now)...)
}

// forget drops a session of a founding that is gone, of which nothing is left to remember.
func (m *machine) forget(now time.Duration, why string) []action {
	out := m.lose(why)
	m.id, m.barred = Identity{}, false
	return append(out, m.leaveStream(now)...)
}
