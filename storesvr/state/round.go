package state

// RoundVersion is the cluster version that introduced Round and the commit stream.
const RoundVersion = 4

// Round is one log entry with the batches that the leader has combined. They are
// applied in order, and each passes or fails its own fence.
type Round struct {
	Batches []Batch
}

func (c Round) apply(s *State, index uint64, rep *Reply) Refusal {
	rep.Batches = make([]Reply, len(c.Batches))
	for i := range c.Batches {
		rep.Batches[i].Refusal = c.Batches[i].apply(s, index, &rep.Batches[i])
	}
	return OK
}
