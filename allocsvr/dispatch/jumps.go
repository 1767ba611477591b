package dispatch

import (
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Jump reports the large or refused advances of one request to the audit log.
type Jump struct {
	Caller access.Caller
	// Job is zero unless the request is part of one.
	Job terms.Job
	// Count is the number of such advances. The other fields describe the largest.
	Count int
	// Key is a uid, or "#" and the fingerprint of a name. It is never the name itself, because the audit log is
	// part of the replicated state and of every backup.
	Space, Key string
	From, To   terms.Seq
	// Refused means that the space's limit stopped the advance. Forced means that it was overridden.
	Refused, Forced bool
}

// runAdvance runs an advance within the limits of its spaces, and audits it.
func (r *Request) runAdvance() {
	r.refuseJumps()
	if r.err != nil {
		return
	}
	r.runStage(Advance)
	job := r.Origin.Job.Kind != ""
	r.audit(false, func(it *Item) bool {
		return it.Err == nil && it.Advanced() && (job || it.Value-it.Before >= terms.LargeJump || it.exceedsLimit(it.Before))
	})
}

// exceedsLimit reports whether an advance from the given value is more than the space allows.
func (it *Item) exceedsLimit(from terms.Seq) bool {
	limit := it.Space.MaxJump
	return limit != 0 && it.To > from && it.To-from > limit
}

// refuseJumps fails the advances that exceed their space's limit. Counters never decrease, so an
// advance that is within the limit now still is when the stores apply it.
//
// An item that cannot be read keeps that error. If it is then forwarded, its owner checks it.
func (r *Request) refuseJumps() {
	var unchecked, paused []*Item
	for i := range r.Items {
		if it := &r.Items[i]; it.Pending() && !it.Force && it.exceedsLimit(0) {
			unchecked = append(unchecked, it)
		}
	}
	if unchecked == nil {
		return
	}
	for i := range r.Items {
		if it := &r.Items[i]; it.Pending() && (it.Force || !it.exceedsLimit(0)) {
			it.pause()
			paused = append(paused, it)
		}
	}
	r.runStage(Current)
	var refusal error
	for _, it := range unchecked {
		switch {
		case it.Err != nil:
		case it.exceedsLimit(it.Value) && (!it.IfNone || !it.Exists()):
			it.Before = it.Value
			refusal = jumpError(fmt.Sprintf("advancing from %d to %d exceeds the max_jump of space %s, which is %d: "+
				"if it is intended, an operator can use seqctl with --force", it.Before, it.To, it.Space.Name, it.Space.MaxJump))
			it.Finish(refusal)
		default:
			paused = append(paused, it)
		}
	}
	r.audit(true, func(it *Item) bool { return errors.As(it.Err, new(jumpError)) })
	for _, it := range paused {
		if refusal != nil && r.caller.Protocol == Redis { // MSET must not apply in part
			it.Finish(refusal)
		} else {
			it.resume()
		}
	}
}

// pause keeps an item out of the stages that run before resume.
func (it *Item) pause() { it.Finish(nil) }

// resume makes an item pending again, after pause or after a stage that only read it.
func (it *Item) resume() { it.done = false }

// jumpError marks the refusal of an advance that exceeds its space's limit.
type jumpError string

func (e jumpError) Error() string { return string(e) }

func (jumpError) SeqCode() seqpb.Code { return seqpb.Code_CODE_INVALID_ARGUMENT }

// audit reports the selected items, unless another node has forwarded the request and does so.
func (r *Request) audit(refused bool, selected func(*Item) bool) {
	if r.p.cfg.Audit == nil || r.Origin.Forwarded && r.caller.Login.IsNode() {
		return
	}
	var largest *Item
	count := 0
	for i := range r.Items {
		it := &r.Items[i]
		if !selected(it) {
			continue
		}
		if count++; largest == nil || it.To-it.Before > largest.To-largest.Before {
			largest = it
		}
	}
	if largest == nil {
		return
	}
	key := largest.Text()
	if largest.Space.Kind == terms.KindName {
		key = fmt.Sprintf("#%x", largest.Key.Hash())
	}
	r.p.cfg.Audit(Jump{
		Caller: r.caller.Login.Caller(), Job: r.Origin.Job, Count: count, Space: largest.Space.Name, Key: key,
		From: largest.Before, To: largest.To, Refused: refused, Forced: !refused && largest.exceedsLimit(largest.Before),
	})
}
