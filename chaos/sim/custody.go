package sim

import (
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// ownershipChecker verifies that two Sets never own a key at the same time. It makes two checks:
//   - After each log entry, at most one Set's replicated state may list the key as its own. During
//     a migration, the source Set gives the key up before the target takes it.
//   - At regular intervals, at most one Set may have an AllocSvr that could issue a number for the
//     key.
type ownershipChecker struct {
	c     *Cluster
	names []string
	keys  []terms.Key

	mu        sync.Mutex
	authority map[string]*setAuthority
}

// setAuthority records which keys a Set owns, according to its most up-to-date replica.
type setAuthority struct {
	index uint64
	keys  []bool
}

const ownershipCheckInterval = 20 * time.Millisecond

func newOwnershipChecker(c *Cluster) *ownershipChecker {
	w := &ownershipChecker{c: c, authority: map[string]*setAuthority{}}
	for _, key := range c.keys() {
		w.addKey(key)
	}
	return w
}

// addKey adds a key to check. It must be called before any process starts.
func (w *ownershipChecker) addKey(key string) {
	k, err := parseKey(key)
	if err != nil {
		panic(err)
	}
	w.names, w.keys = append(w.names, key), append(w.keys, k)
}

// isAuthoritative reports whether a Set owns the key and has not yet given it up (sealed it) in a
// migration.
func isAuthoritative(m *state.Meta, k terms.Key) bool {
	if !sets.Has(m.Ranges, k.Space, k.Position()) {
		return false
	}
	for _, o := range m.Out {
		if o.Phase == state.OutSealed && o.Range.Contains(k.Space, k.Position()) {
			return false
		}
	}
	return true
}

// Called whenever a store applies a log entry. Reports a violation if two Sets then own the same
// key.
func (w *ownershipChecker) applied(set string, index uint64, m *state.Meta) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.authority[set]
	if s == nil {
		s = &setAuthority{keys: make([]bool, len(w.keys))}
		w.authority[set] = s
	}
	if index <= s.index {
		return
	}
	s.index = index
	for i, k := range w.keys {
		s.keys[i] = isAuthoritative(m, k)
		if !s.keys[i] {
			continue
		}
		for other, o := range w.authority {
			if other != set && o.keys[i] {
				w.c.monitor.violation("two sets own %s: %s as of its entry %d, and %s as of its entry %d", w.names[i], set, s.index, other, o.index)
				return
			}
		}
	}
}

// inspect reports the keys for which two Sets could currently issue numbers.
func (w *ownershipChecker) inspect() {
	for i := range w.keys {
		w.inspectKey(i)
	}
}

func (w *ownershipChecker) inspectKey(i int) {
	first := ""
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	for _, set := range w.c.sets {
		for _, id := range set.allocs {
			h := w.c.allocs[id]
			if h.server == nil || !h.server.MayIssue(w.keys[i]) {
				continue
			}
			if first != "" && w.c.allocs[first].set != set {
				w.c.monitor.violation("two sets serve %s: %s and %s could both issue its next number", w.names[i], first, id)
				return
			}
			first = id
		}
	}
}

func (w *ownershipChecker) watch(stop <-chan struct{}) {
	for notify.PauseUnless(stop, ownershipCheckInterval) {
		w.inspect()
	}
}
