package allocsvr

import (
	"errors"
	"slices"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// diff is Current for items that also count gaps. Without waiting, it answers only the keys in memory
// whose readers have missed nothing, or are known to be past the key's gaps.
func (b backend) diff(r *dispatch.Request, sv *serving) {
	spaces := sv.Spaces()
	items, reads, last := make([]*dispatch.Item, 0, len(r.Items)), make([]issue.Read, 0, len(r.Items)), make([]terms.Seq, 0, len(r.Items))
	for i := range r.Items {
		if it := &r.Items[i]; runnable(it, spaces) {
			items, reads, last = append(items, it), append(reads, issue.Read{Key: it.Key}), append(last, it.Last)
		}
	}
	cold := b.toAwait(r, sv, sv.issuer.ReadReady(reads), func(i int) terms.Key { return reads[i].Key }, func(i int) { reads[i].Err = errSkipped })
	atStores := slices.Clone(cold)
	for i := range reads {
		if reads[i].Err != nil || reads[i].Value <= last[i] {
			continue
		}
		switch {
		case sv.issuer.PastGaps(&reads[i], last[i]):
			last[i] = reads[i].Value // Nothing is left to count.
		case r.CanWait():
			atStores = append(atStores, i)
		default:
			reads[i].Err = errSkipped
		}
	}
	needsStores := len(atStores) > 0 && awaitReads(r, sv, reads, atStores)
	var inGaps []int64
	if needsStores {
		inGaps = sv.issuer.Diff(r.Context(), reads, cold, last, b.timeout(r))
	}
	for i, it := range items {
		if errors.Is(reads[i].Err, errSkipped) {
			continue
		}
		it.Value, it.Presence, it.InGaps = reads[i].Value, reads[i].Presence, 0
		if needsStores {
			it.InGaps = inGaps[i]
		}
		it.Finish(reads[i].Err)
	}
}
