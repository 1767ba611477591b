package traffic

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// spaceIDsMax is above every space ID, because a cluster numbers its at most 1,024 spaces from 1.
const spaceIDsMax = 1<<10 + 1

// generatorMemory is how long the use of a space by an ID generator is remembered. A generator serves from its
// reservation, so even a busy one calls only about once a minute, and a quiet one far more rarely.
const generatorMemory = 24 * time.Hour

// UsedSpaces records which spaces the requests of the last one to two periods have named. A sample would miss
// a quiet space beside a busy one, and seqctl space drop must not.
type UsedSpaces struct {
	// current has the spaces of this period, and currentGenerators those in which an ID generator has counted.
	current, currentGenerators spaceSet

	mu       sync.Mutex
	previous []string
	// generators has the end of the last earlier period in which an ID generator has counted in a space.
	generators map[string]time.Time
}

// spaceSet is indexed by space ID.
type spaceSet [spaceIDsMax]atomic.Pointer[terms.Space]

// add writes to memory only if the space is new.
func (s *spaceSet) add(space *terms.Space) {
	if space != nil && space.ID < spaceIDsMax && s[space.ID].Load() == nil {
		s[space.ID].Store(space)
	}
}

func (s *spaceSet) names() (names []string) {
	for id := range s {
		if space := s[id].Load(); space != nil {
			names = append(names, space.Name)
		}
	}
	return names
}

// drain empties the set, and returns the names that it had.
func (s *spaceSet) drain() (names []string) {
	for id := range s {
		if space := s[id].Swap(nil); space != nil {
			names = append(names, space.Name)
		}
	}
	return names
}

// Note records a use. Only the first use in a period writes to memory.
func (u *UsedSpaces) Note(space *terms.Space) { u.current.add(space) }

// NoteName records the use by an ID generator if the name is that of a generator's counter.
func (u *UsedSpaces) NoteName(space *terms.Space, name []byte) {
	const prefix = "ids/" // See counterKey in package ids.
	if len(name) > len(prefix) && string(name[:len(prefix)]) == prefix {
		u.currentGenerators.add(space)
	}
}

// Names returns the used spaces in alphabetical order. They include those of Generators.
func (u *UsedSpaces) Names() []string {
	generators := u.Generators()
	u.mu.Lock()
	defer u.mu.Unlock()
	return sortedOnce(slices.Concat(generators, u.previous, u.current.names()))
}

// Generators returns the spaces in which an ID generator has counted within generatorMemory, in alphabetical order.
func (u *UsedSpaces) Generators() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return sortedOnce(slices.AppendSeq(u.currentGenerators.names(), maps.Keys(u.generators)))
}

func sortedOnce(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

func (u *UsedSpaces) rotate(now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.previous = u.current.drain()
	if u.generators == nil {
		u.generators = map[string]time.Time{}
	}
	for _, name := range u.currentGenerators.drain() {
		u.generators[name] = now
	}
	maps.DeleteFunc(u.generators, func(_ string, last time.Time) bool { return now.Sub(last) > generatorMemory })
}
