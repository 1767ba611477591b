package dispatch

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// diffGapsTimeout limits how long Diff waits for gaps that did not come with the values. Diff can compare
// the counters without them.
const diffGapsTimeout = time.Second

// Diff compares each key's counter with the last number that a reader has seen. As with Run,
// per-key failures are in Item.Err, and the differences of failed keys are empty.
func (r *Request) Diff(last []uint64) ([]*seqpb.Difference, error) {
	if err := r.setLast(last); err != nil {
		return nil, err
	}
	if err := r.Run(); err != nil {
		return nil, err
	}
	r.Record(nil)
	r.countRemainingGaps()
	all := make([]*seqpb.Difference, len(r.Items))
	for i := range r.Items {
		all[i] = &seqpb.Difference{}
		if it, d := &r.Items[i], all[i]; it.Err == nil {
			d.Current, d.Unused = uint64(it.Value), it.Value > 0 && !it.Exists()
			d.Missing, d.Ahead = d.Current-min(d.Current, last[i]), last[i]-min(d.Current, last[i])
			if d.Missing > 0 {
				d.InHoles = it.InGaps
			}
		}
	}
	return all, nil
}

// setLast makes the items count the gaps after their readers' last numbers.
func (r *Request) setLast(last []uint64) error {
	if len(last) != len(r.Items) {
		return invalid("%d values of last for %d keys: give one each", len(last), len(r.Items))
	}
	for i, n := range last {
		if n > uint64(terms.MaxSeq) {
			return invalid("last is %d: the largest number is %d", n, terms.MaxSeq)
		}
		it := &r.Items[i]
		it.Diff, it.Last, it.InGaps = true, terms.Seq(n), -1
	}
	return nil
}

// countRemainingGaps asks for the gaps that did not come with the values, as during an election. The SDK
// has done so for forwarded keys. It works on copies of the items, so that a failed lookup does not
// fail the request.
func (r *Request) countRemainingGaps() {
	all := r.Items
	var positions []int
	var copies []Item
	for i := range all {
		if it := &all[i]; it.Err == nil && it.Value > it.Last && it.InGaps < 0 && !it.forwarded {
			positions, copies = append(positions, i), append(copies, Item{Space: it.Space, Key: it.Key, Name: it.Name})
		}
	}
	if len(copies) == 0 {
		return
	}
	r.Items, r.Timeout, r.deadline, r.strict = copies, diffGapsTimeout, time.Time{}, true
	err := r.run(Gaps)
	r.Items, r.err = all, nil
	for n, i := range positions {
		if it := &all[i]; err == nil && copies[n].Err == nil {
			it.InGaps = 0
			for _, g := range copies[n].Gaps {
				it.InGaps += g.Between(it.Last, it.Value)
			}
		}
	}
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
