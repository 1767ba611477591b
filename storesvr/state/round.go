package state

import "slices"

// RoundVersion is the cluster version that introduced Round, the commit stream and exact spaces.
const RoundVersion = 4

// Round is one log entry with the batches that the leader has combined. They are
// applied in order, and each passes or fails its own fence.
type Round struct {
	// NowMS is the leader's time in Unix milliseconds, and RequestsMax is how many request IDs its
	// memory budget allows. They are part of the entry so that all replicas evict the same IDs.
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
