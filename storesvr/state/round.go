package state

import "slices"

// Round is one log entry that combines several AllocSvr batches. They are applied in order, and
// each is accepted or rejected independently.
type Round struct {
	// NowMS is the leader's time in Unix milliseconds, and RequestsMax is the capacity of the
	// deduplication cache. They are part of the log entry so that all replicas evict the same
	// request IDs.
	NowMS       int64
	RequestsMax uint64
	Batches     []Batch
	// AgeMS is the leader's reading of the clock on which request IDs age; see package requestlog. It
	// is 0 in a round that was proposed below AgeVersion.
	AgeMS int64 `since:"5"`
	// GeneratedMax is the capacity of Meta.Generated.
	GeneratedMax uint64 `since:"5"`
}

func (c Round) apply(s *State, index uint64, rep *Reply) Refusal {
	precedesImport := len(c.Batches) == 0 && s.marksEvicted()
	if s.Requests.Used() || precedesImport || slices.ContainsFunc(c.Batches, allocates) {
		c.tick(s)
	}
	rep.Batches = make([]Reply, len(c.Batches))
	for i := range c.Batches {
		s.prefetchRequests(c.Batches[i].Ops)
		rep.Batches[i].Refusal = c.Batches[i].apply(s, index, &rep.Batches[i])
	}
	return OK
}

// tick ages the request IDs. It uses only values from the log entry, so all replicas forget the
// same IDs.
func (c Round) tick(s *State) {
	if c.AgeMS == 0 && s.marksEvicted() { // The version rose after the round was proposed.
		c.AgeMS = max(1, s.Requests.AgeMS)
	}
	if c.AgeMS == 0 || s.Bugs.AgeByWallClock {
		s.Requests.Tick(c.NowMS, c.RequestsMax)
		return
	}
	s.Requests.Advance(c.NowMS, c.AgeMS, c.RequestsMax)
	s.markEvicted(&s.Generated, s.Generated.Advance(c.NowMS, c.AgeMS, c.GeneratedMax))
}
