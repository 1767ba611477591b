package top

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// spaceIDsMax is above every space ID, because a cluster numbers its at most 1,024 spaces from 1.
const spaceIDsMax = 1<<10 + 1

// UsedSpaces records which spaces the requests of the last one to two periods have named. A sample would miss
// a quiet space beside a busy one, and seqctl space drop must not.
type UsedSpaces struct {
	// current is indexed by space ID.
	current [spaceIDsMax]atomic.Pointer[terms.Space]

	mu       sync.Mutex
	previous []string
}

// Note records a use. Only the first use in a period writes to memory.
func (u *UsedSpaces) Note(space *terms.Space) {
	if space != nil && space.ID < spaceIDsMax && u.current[space.ID].Load() == nil {
		u.current[space.ID].Store(space)
	}
}

// Names returns the used spaces in alphabetical order.
func (u *UsedSpaces) Names() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	names := slices.Clone(u.previous)
	for id := range u.current {
		if space := u.current[id].Load(); space != nil {
			names = append(names, space.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (u *UsedSpaces) rotate() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.previous = nil
	for id := range u.current {
		if space := u.current[id].Swap(nil); space != nil {
			u.previous = append(u.previous, space.Name)
		}
	}
}
