package issue

import (
	"context"
	"fmt"
	"hash/fnv"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A Raft index alone does not say which changes a watcher has seen. Each Set has its own indexes, a restore
// reuses them and advances counters without a change in the feed, and the feed lacks what a key did in another
// Set or in an ordinary space. A position is therefore valid only within its history, a hash of all that.

// histories returns the Set's origin, and the history of each space that has positions.
func (s *Issuer) histories() (origin string, of map[terms.SpaceID]uint64) {
	origin, mapVersion := s.cfg.Table.History()
	of = map[terms.SpaceID]uint64{}
	for _, sp := range s.cfg.Table.Spaces().All() {
		// Just after a switch, the owners may still hold reservations, whose loss the feed would not show.
		if origin != "" && sp.Exact && !sp.Overlaps() {
			hash := fnv.New64a()
			fmt.Fprintln(hash, origin, mapVersion, uint64(sp.ID), sp.SwitchedMS)
			of[sp.ID] = hash.Sum64()
		}
	}
	return origin, of
}

// watchFeed implements keywatch.Feed.
type watchFeed struct{ *monitor }

func (f watchFeed) History(space terms.SpaceID) uint64 {
	_, of := f.s.histories()
	return of[space]
}

func (f watchFeed) Covers(k terms.Key) bool { return f.s.cfg.Table.ServesExact(k) }

func (f watchFeed) Read(ctx context.Context, after uint64) (*seqpb.FeedPage, error) {
	return f.s.cfg.Store.ReadFeed(ctx, after)
}
