package storesvr

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// uidStore has the uids 1 to stored, and owns those up to owned.
type uidStore struct{ stored, owned, scans atomic.Uint64 }

func (s *uidStore) Read(f func(*state.State)) error {
	f(&state.State{Ranges: []sets.Range{{Space: 1, Last: terms.Position(s.owned.Load())}}})
	return nil
}

func (s *uidStore) Scan(f disk.Filter, after terms.Key, _ int) (raftnode.Page, error) {
	if after.Hi == 0 {
		s.scans.Add(1)
	}
	f.Sections = 1
	last := min(after.Hi+100_000, s.stored.Load())
	for uid := after.Hi + 1; uid <= last; uid++ {
		f.Wants(terms.Key{Space: 1, Hi: uid}, state.Record{})
	}
	return raftnode.Page{Next: terms.Key{Space: 1, Hi: last}, Done: last == s.stored.Load()}, nil
}

func TestLeaderCountsItsOwnKeysOnlyAfterAChangeAndARest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store uidStore
		store.stored.Store(500_000)
		store.owned.Store(1 << 30)
		c := newCensus(&store, store.stored.Load)
		term, end := context.WithCancel(t.Context())
		defer end()
		go c.Run(term, zap.NewNop())
		expect := func(after time.Duration, keys, scans uint64) {
			t.Helper()
			time.Sleep(after)
			if got, counted := c.Keys(); got != keys || counted != (keys > 0) || store.scans.Load() != scans {
				t.Fatalf("%d keys (%v) after %d scans, want %d after %d", got, counted, store.scans.Load(), keys, scans)
			}
		}
		expect(0, 0, 0)
		expect(2*time.Second, 500_000, 1)
		store.stored.Add(1)
		expect(10*time.Second, 500_000, 1)
		expect(6*time.Second, 500_001, 2)
		store.owned.Store(7)
		expect(3*time.Second, 7, 3)
		expect(time.Hour, 7, 3)
		end()
		expect(time.Second, 0, 3)
	})
}
