package moves

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// firstKeys returns the start of the ranges that holds a Set's first keys in them, up to the given
// number, and how many that is.
func (svc *Service) firstKeys(ctx context.Context, set string, ranges []sets.Range, most uint64) (
	first []sets.Range, keys uint64, err error,
) {
	for _, r := range ranges {
		q := &seqpb.ExportRequest{Range: r.Message(), Digests: true}
		// A page that is only counted is cheaper, but ignores the limit.
		limitPage := func() {
			q.CountOnly = most-keys >= countMax
			q.Limit = uint32(min(most-keys, exportMax))
		}
		limitPage()
		for rep, err := range svc.pages(ctx, set, q) {
			if err != nil {
				return nil, 0, err
			}
			keys += uint64(rep.Count)
			if keys < most {
				limitPage()
				continue
			}
			if !rep.Done {
				last, err := status.Key(rep.Last)
				if err != nil {
					return nil, 0, err
				}
				r.Last = last.Position()
			}
			return append(first, r), keys, nil
		}
		first = append(first, r)
	}
	return first, keys, nil
}
