package sections

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// observer learns of the changes of counters that are not allocations.
type observer struct {
	advanced func(terms.Key)
	moved    func([]sets.Range)
}

// Observe sets two callbacks, which must not block. advanced follows each advance or release that went
// through the key's owner, whatever its result. moved follows a routing update, with the ranges that have
// left this Set, have joined it, or may have done both.
func (t *Table) Observe(advanced func(terms.Key), moved func([]sets.Range)) {
	t.observer.Store(&observer{advanced, moved})
}
