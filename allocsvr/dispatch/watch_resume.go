package dispatch

import (
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The position of a stream with fixed keys holds for all of them, so its caller need not track single keys.

// positionPause is the least time between two positions. An older one only makes a replay a little longer.
const positionPause = 400 * time.Millisecond

// positionFilter withholds positions until every key has a value.
type positionFilter struct {
	// told is nil for a resumed stream, whose caller has all values.
	told   []bool
	untold int
	next   time.Time
}

func newPositionFilter(keys int, resumed bool) *positionFilter {
	if resumed {
		return &positionFilter{}
	}
	return &positionFilter{told: make([]bool, keys), untold: keys}
}

// filter must see every message. It returns the position to send with it, or nil.
func (f *positionFilter) filter(m *seqpb.KeyValues) *seqpb.WatchPosition {
	for _, i := range m.Index {
		if f.untold > 0 && !f.told[i] {
			f.told[i] = true
			f.untold--
		}
	}
	if m.Position == nil || f.untold > 0 || len(m.Failures) > 0 || time.Now().Before(f.next) {
		return nil
	}
	f.next = time.Now().Add(positionPause)
	return m.Position
}

// resumedEdits adds the keys of a resumed stream. The first goes alone, because it may start the node's feed,
// which reads the keys that have joined by then.
func resumedEdits(keys []terms.Key) <-chan keywatch.Edit {
	added := make([]keywatch.NewKey, len(keys))
	for i, key := range keys {
		added[i].Key = key
	}
	edits := make(chan keywatch.Edit, 2)
	edits <- keywatch.Edit{Add: added[:1], Resumed: true}
	edits <- keywatch.Edit{Add: added[1:], Resumed: true, ResumeDone: true}
	return edits
}
