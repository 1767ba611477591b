package recovery

import (
	"fmt"

	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file decides about the sealed chunks for which no surviving Set knows of a commit. The lost directory
// may have committed such a chunk all the same, so the question is whether the target has served it.

// Chunk is a sealed migration chunk of a surviving Set.
type Chunk struct {
	Move           sets.MoveID
	Part           sets.Part
	Source, Target string
}

// Abort returns the chunk to its source, which continues its counters without a gap. The send function commits
// a command in a Set, and returns an error if the Set refuses it.
//
// The target must discard the chunk first. It refuses if it has activated the chunk since it was asked, and it
// can never activate a chunk that it has discarded. Only then may the source serve the keys again.
func (c Chunk) Abort(send func(set string, c state.Command) error) error {
	if err := send(c.Target, state.Discard{Move: c.Move, Part: c.Part}); err != nil {
		return fmt.Errorf("discard a chunk of move %d in Set %s: %w", c.Move, c.Target, err)
	}
	if err := send(c.Source, state.Thaw{Move: c.Move, Part: c.Part, Forced: true}); err != nil {
		return fmt.Errorf("return a chunk of move %d to Set %s: %w", c.Move, c.Source, err)
	}
	return nil
}

// undecidedChunks returns the sealed chunks that the map p leaves with their sources. The targets of the unserved
// chunks have provably issued none of their numbers. The targets of the other chunks may have.
func undecidedChunks(survivors []*state.Meta, p sets.Published) (unserved, maybeServed []Chunk) {
	for _, source := range survivors {
		for _, out := range source.Out {
			if out.Phase != state.OutSealed || sets.CoverAll(p.Map.Owned(out.To), out.Range) {
				continue
			}
			chunk := Chunk{Move: out.Move, Part: out.Part, Source: source.Genesis.Set, Target: out.To}
			if target := survivorOf(survivors, out.To); target != nil && neverActivated(target, out) {
				unserved = append(unserved, chunk)
			} else {
				maybeServed = append(maybeServed, chunk)
			}
		}
	}
	return unserved, maybeServed
}

// neverActivated reports whether the target's own record proves that it has not served the chunk. A missing
// record proves nothing, because the target may have lost it with its data. Neither does the record of a Set that
// is closed or has ever been restored, because its data may be a copy from before the activation.
func neverActivated(target *state.Meta, out *state.Outgoing) bool {
	if target.Closed != "" || target.Margins > 0 {
		return false
	}
	in := target.In[out.Move]
	if in == nil || in.Part != out.Part || in.Range != out.Range {
		return false
	}
	return in.Phase == state.InImporting || in.Phase == state.InDiscarded
}
