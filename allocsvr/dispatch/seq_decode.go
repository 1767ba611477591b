package dispatch

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// SetTimeout makes the request answer within the caller's timeout, given in milliseconds. It does
// so even if that leaves the outcome of an allocation unknown.
func (r *Request) SetTimeout(ms uint32) {
	r.decodeTimeout(ms)
	r.caller.Context, r.cancel = context.WithTimeout(r.caller.Context, time.Duration(ms)*time.Millisecond)
}

func (r *Request) decodeTimeout(ms uint32) {
	if ms == 0 && r.caller.Protocol == GRPC {
		if at, ok := r.caller.Context.Deadline(); ok {
			ms = uint32(min(max(time.Until(at).Milliseconds(), 1), 1<<31))
		}
	}
	r.hasDeadline = ms > 0
	limit := r.p.cfg.MaxWait
	patience := Timeout(ms, limit+forwardGrace)
	r.Timeout, r.strict = min(patience, limit), patience < limit+forwardGrace
}

func (r *Request) decodeKeys(space string, uids []uint64, names []string) error {
	sp, err := r.prepare(space, len(uids)+len(names))
	if err != nil {
		return err
	}
	if len(uids) > 0 && len(names) > 0 {
		return invalid("both uids and names: space %q has %ss", sp.Name, sp.Kind)
	}
	items := r.Items[:len(uids)]
	r.Items = items
	for i, uid := range uids {
		it := &items[i]
		it.Space, it.N = sp, 1
		if sp.Kind == terms.KindUID && uid <= min(sp.MaxUID, terms.DenseUIDMax) { // Inline the common case of Space.UID.
			it.Key.Space, it.Key.Hi = sp.ID, uid
		} else if it.Key, err = sp.UID(uid); err != nil {
			return badKey(i, len(uids), err)
		}
	}
	for i, name := range names {
		key, err := sp.NameKey(name)
		if err != nil {
			return badKey(i, len(names), err)
		}
		add(r, sp, key, name).N = 1
	}
	return nil
}

func (r *Request) decodeAlloc(q *seqpb.AllocRequest) error {
	r.decodeTimeout(q.TimeoutMs)
	r.Partial = q.Partial
	if err := r.decodeKeys(q.Space, q.Uids, q.Names); err != nil {
		return err
	}
	switch n := len(r.Items); {
	case len(q.Counts) != 0 && len(q.Counts) != n:
		return invalid("%d counts for %d keys: give one each, or none", len(q.Counts), n)
	case len(q.RequestIds) != 0 && len(q.RequestIds) != n:
		return invalid("%d request ids for %d keys: give one each, or none", len(q.RequestIds), n)
	}
	for i, n := range q.Counts {
		r.Items[i].N = n
	}
	for i, id := range q.RequestIds {
		switch len(id) {
		case 0:
		case len(RequestID{}):
			r.Items[i].ID = (*RequestID)(id)
		default:
			return invalid("request id %d has %d bytes, want 0 or %d", i, len(id), len(RequestID{}))
		}
	}
	for _, i := range q.FreshIds {
		if int(i) >= len(r.Items) {
			return invalid("fresh_ids names position %d of %d keys", i, len(r.Items))
		}
		r.Items[i].FreshID = true
	}
	return nil
}

func (r *Request) decodeAdvance(q *seqpb.AdvanceRequest) (err error) {
	r.decodeTimeout(q.TimeoutMs)
	if len(q.Hashes) == 0 {
		err = r.decodeKeys(q.Space, q.Uids, q.Names)
	} else {
		err = r.decodeHashes(q)
	}
	if err != nil {
		return err
	}
	if len(q.To) != len(r.Items) {
		return invalid("%d numbers for %d keys: give one each", len(q.To), len(r.Items))
	}
	for i, to := range q.To {
		it := &r.Items[i]
		it.To, it.IfNone, it.Issued, it.Force = terms.Seq(to), q.IfNone, q.Issued, q.Force
	}
	r.Origin.Forwarded = q.Forwarded
	if job := q.Job; job != nil && terms.IsJob(job.Kind) && job.Id != "" {
		r.Origin.Job = terms.Job{Kind: job.Kind, ID: fmt.Sprintf("%.40s", job.Id), Summary: fmt.Sprintf("%.160s", job.Summary)}
	}
	return nil
}

func (r *Request) decodeHashes(q *seqpb.AdvanceRequest) error {
	sp, err := r.prepare(q.Space, len(q.Hashes))
	if err != nil {
		return err
	}
	if sp.Kind != terms.KindName || len(q.Uids)+len(q.Names) > 0 {
		return invalid("hashes need a space of names, and cannot be combined with uids or names: space %q has %ss", sp.Name, sp.Kind)
	}
	for i, h := range q.Hashes {
		if len(h) != 16 {
			return invalid("hash %d has %d bytes, want 16", i, len(h))
		}
		if [16]byte(h) == [16]byte{} {
			return invalid("hash %d is all zeros, which is the hash of no name", i)
		}
		r.Add(sp, sp.KeyOfHash([16]byte(h)), nil)
	}
	return nil
}

// retryIfSpaceIsNew makes an "unknown space" error retryable if this node may not have learned of a
// newly created space yet.
func (r *Request) retryIfSpaceIsNew(err error, callerMap uint64) error {
	if r.unknownSpace == "" || callerMap == 0 {
		return err
	}
	own, _ := r.p.cfg.Routes.GetRoutes(context.Background(), &seqpb.RoutesRequest{})
	if own.GetMapVersion() < callerMap || slices.ContainsFunc(own.GetSpaces(), func(sp *seqpb.Space) bool { return sp.Name == r.unknownSpace }) {
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "this node has not heard of space %.80q yet", r.unknownSpace)
	}
	return err
}
