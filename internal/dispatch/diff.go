package dispatch

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// diffGapsTimeout limits how long Diff waits for the stores to list gaps. Diff can compare the
// counters without that list.
const diffGapsTimeout = time.Second

// Diff compares each key's counter with the last number that a reader has seen. As with Run,
// per-key failures are in Item.Err, and the differences of failed keys are empty.
func (r *Request) Diff(last []uint64) ([]*seqpb.Difference, error) {
	if len(last) != len(r.Items) {
		return nil, invalid("%d values of last for %d keys: give one each", len(last), len(r.Items))
	}
	for _, n := range last {
		if n > uint64(terms.MaxSeq) {
			return nil, invalid("last is %d: the largest number is %d", n, terms.MaxSeq)
		}
	}
	if err := r.run(Current); err != nil {
		return nil, err
	}
	r.Record(nil)
	all := make([]*seqpb.Difference, len(r.Items))
	var behind []int
	for i := range r.Items {
		all[i] = &seqpb.Difference{}
		if it, d := &r.Items[i], all[i]; it.Err == nil {
			d.Current, d.Unused = uint64(it.Value), it.Value > 0 && !it.Exists()
			d.Missing, d.Ahead = d.Current-min(d.Current, last[i]), last[i]-min(d.Current, last[i])
		}
		if all[i].Missing > 0 {
			behind = append(behind, i)
		}
	}
	for n, it := range r.gapsOf(behind) {
		d, from := all[behind[n]], terms.Seq(last[behind[n]])+1
		if it.Err != nil {
			d.InHoles = -1
			continue
		}
		for _, g := range it.Gaps {
			d.InHoles += max(0, int64(min(g.To, terms.Seq(d.Current)))-int64(max(g.From, from))+1)
		}
	}
	return all, nil
}

// gapsOf looks up the gaps of the items at the given indexes. It works on copies, so that a failed
// lookup does not fail the request.
func (r *Request) gapsOf(positions []int) []Item {
	if len(positions) == 0 {
		return nil
	}
	all, some := r.Items, make([]Item, len(positions))
	for n, i := range positions {
		some[n] = Item{Space: all[i].Space, Key: all[i].Key, Name: all[i].Name}
	}
	r.Items, r.Timeout, r.deadline, r.strict = some, diffGapsTimeout, time.Time{}, true
	if err := r.run(Gaps); err != nil {
		for n := range some {
			some[n].Err = err
		}
	}
	r.Items, r.err = all, nil
	return some
}

// Sync returns the gRPC service that provides Diff.
func (p *Pipeline) Sync() seqpb.Sync { return &syncService{p} }

type syncService struct{ p *Pipeline }

func (s *syncService) Diff(ctx context.Context, q *seqpb.DiffRequest) (*seqpb.DiffReply, error) {
	rep := &seqpb.DiffReply{}
	return reply(rep, s.p.Serve(Diff, CallerOf(ctx, GRPC), func(r *Request) (err error) {
		r.decodeTimeout(0)
		if err := r.decodeKeys(q.Space, q.Uids, q.Names); err != nil {
			return err
		}
		if rep.Differences, err = r.Diff(q.Last); err != nil {
			return err
		}
		for i := range r.Items {
			if err := r.Items[i].Err; err != nil && len(r.Items) == 1 {
				return failureOf(err)
			} else if err != nil {
				rep.Failures = append(rep.Failures, failureOf(err).At(i))
			}
		}
		return nil
	}))
}
