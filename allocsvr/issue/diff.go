package issue

import (
	"context"
	"errors"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// PastGaps reports whether this node knows that a reader has missed no gap. The read must have been answered by ReadReady.
func (s *Issuer) PastGaps(r *Read, last terms.Seq) bool { return s.cfg.Arena.PastGaps(r.Key, last) }

// Diff completes reads that ReadReady has begun: it answers those at the indexes in cold. It then
// returns, for each read, how many of the numbers after last lie in gaps, or -1 if that is unknown.
//
// Only the stores know the gaps. They return them with the values of cold keys. A key in memory is read
// from the stores only if its reader is behind, and after its value, so that no gap below that is missed.
func (s *Issuer) Diff(ctx context.Context, reads []Read, cold []int, last []terms.Seq, timeout time.Duration) (inGaps []int64) {
	deadline := time.Now().Add(timeout)
	stored := make(map[terms.Key]storelink.ReadResult, len(cold))
	read := func(ctx context.Context, kind storelink.ReadKind, keys []terms.Key) ([]storelink.ReadResult, error) {
		kind.WithGaps = true
		results, err := s.cfg.Store.Lookup(ctx, kind, keys)
		for i, result := range results {
			stored[keys[i]] = result
		}
		return results, err
	}
	s.readCold(ctx, reads, cold, timeout, read)

	inGaps = make([]int64, len(reads))
	var rest []int
	var keys []terms.Key
	for i := range reads {
		r := &reads[i]
		if r.Err != nil || r.Value <= last[i] {
			continue
		}
		// A key that was loaded during its read may have passed a gap that the stores did not have then.
		if result, found := stored[r.Key]; found && !result.Elsewhere && r.Value <= result.Value {
			inGaps[i] = countInGaps(result, last[i], r.Value)
		} else {
			inGaps[i] = -1
			rest, keys = append(rest, i), append(keys, r.Key)
		}
	}
	if len(rest) == 0 || s.cfg.Table.Closed() != nil {
		return inGaps
	}

	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	ends := make([]*arena.GapEnd, len(keys))
	for n, k := range keys {
		ends[n] = s.cfg.Arena.GapEnd(k)
	}
	results, err := s.cfg.Store.Lookup(ctx, storelink.ReadKind{WithGaps: true}, keys)
	for n, i := range rest {
		switch {
		case err == nil:
			inGaps[i] = countInGaps(results[n], last[i], reads[i].Value)
			ends[n].Set(endOfGaps(results[n]))
		case errors.Is(err, storelink.ErrReadBacklog): // After -1, the caller would ask for the gaps at once.
			reads[i].fail(s.ReadFailure(err))
		}
	}
	return inGaps
}

func countInGaps(stored storelink.ReadResult, last, current terms.Seq) (n int64) {
	if stored.Elsewhere {
		return -1
	}
	for _, g := range stored.Gaps {
		n += status.Gap{From: terms.Seq(g.From), To: terms.Seq(g.To)}.Between(last, current)
	}
	return n
}

func endOfGaps(stored storelink.ReadResult) (end terms.Seq) {
	if stored.Elsewhere {
		return terms.MaxSeq
	}
	for _, g := range stored.Gaps {
		end = max(end, terms.Seq(g.To))
	}
	return end
}
