package ids

import (
	"sync"
	"testing"
)

// The seen type is a bitmap that detects duplicate IDs. It is compact only if the IDs are close
// together.
type seen struct {
	shards [64]struct {
		sync.Mutex
		pages map[int64]*[64]uint64
	}
}

func newSeen() *seen {
	s := &seen{}
	for i := range s.shards {
		s.shards[i].pages = map[int64]*[64]uint64{}
	}
	return s
}

func (s *seen) add(t testing.TB, ids ...int64) {
	for len(ids) > 0 {
		number := ids[0] >> 12
		shard := &s.shards[uint64(number)%64]
		shard.Lock()
		page := shard.pages[number]
		if page == nil {
			page = new([64]uint64)
			shard.pages[number] = page
		}
		for len(ids) > 0 && ids[0]>>12 == number {
			word, bit := &page[ids[0]>>6&63], uint64(1)<<(ids[0]&63)
			if *word&bit != 0 {
				t.Errorf("%d came twice", ids[0])
			}
			*word |= bit
			ids = ids[1:]
		}
		shard.Unlock()
	}
}
