package state

import "slices"

// RoundVersion is the cluster version that introduced the Round command, the commit stream and
// exact spaces.
const RoundVersion = 4

// Round is one log entry that combines several AllocSvr batches. They are applied in order, and
// each is accepted or rejected independently.
type Round struct {
	// NowMS is the leader's time in Unix milliseconds, and RequestsMax is the capacity of the
	// deduplication cache. They are part of the log entry so that all replicas evict the same
	// request IDs.
	NowMS       int64
	RequestsMax uint64
	Batches     []Batch
}

func (c Round) apply(s *State, index uint64, rep *Reply) Refusal {
	if s.Requests.Used() || slices.ContainsFunc(c.Batches, allocates) {
		s.Requests.Tick(c.NowMS, c.RequestsMax)
	}
	rep.Batches = make([]Reply, len(c.Batches))
	for i := range c.Batches {
		rep.Batches[i].Refusal = c.Batches[i].apply(s, index, &rep.Batches[i])
	}
	return OK
}
