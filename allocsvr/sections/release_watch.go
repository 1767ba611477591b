package sections

import (
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// releaseWatch collects the keys whose reservations may end while a page of a takeover is on its way.
// Loading such a key would revive numbers that have been issued or given back.
//
// While this node owns a section, only its own release of a key or a migration ends a reservation. A
// migration waits for this node to freeze the range.
type releaseWatch struct {
	mu     sync.Mutex
	keys   map[terms.Key]bool // nil while no page is on its way
	ranges []sets.Range
}

// start must precede the request for a page.
func (w *releaseWatch) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.keys = map[terms.Key]bool{}
}

func (w *releaseWatch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.keys, w.ranges = nil, nil
}

func (w *releaseWatch) addKey(k terms.Key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.keys != nil {
		w.keys[k] = true
	}
}

func (w *releaseWatch) addRanges(frozen []sets.Range) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.keys != nil {
		w.ranges = sets.Normal(slices.Concat(w.ranges, frozen))
	}
}

func (w *releaseWatch) has(k terms.Key) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.keys[k] || sets.Has(w.ranges, k.Space, k.Position())
}
