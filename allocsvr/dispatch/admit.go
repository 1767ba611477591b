package dispatch

import (
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Admit validates and authorizes the request, charges its quota, and checks for keys that are being
// migrated from Redis. Repeated calls return the first result. Every method that runs a request
// calls Admit.
func (r *Request) Admit() error {
	if r.admitted {
		return r.err
	}
	refused := r.takeTurn(len(r.Items))
	r.admitted, r.cutover = true, r.p.cfg.Guard.Cutover()
	if !r.Independent {
		r.err = r.admit(r.Items, refused)
		return r.err
	}
	for i := range r.Items {
		if err := r.admit(r.Items[i:i+1], refused); err != nil {
			r.Items[i].Finish(err)
		}
	}
	return r.err
}

func (r *Request) admit(items []Item, refused error) error {
	if r.err != nil || r.op.check == nil {
		return r.err
	}
	if refused != nil {
		return refused
	}
	if err := r.checkSize(len(items)); err != nil {
		return err
	}
	cost, err := r.op.check(&r.p.cfg, items)
	if err != nil {
		return err
	}
	if err := r.authorize(items); err != nil {
		return err
	}
	if err := r.caller.Login.Spend(cost); err != nil {
		return err
	}
	divert, err := r.cutoverPolicy(items)
	r.diverted = r.diverted || divert
	return err
}

func (r *Request) checkSize(keys int) error {
	switch limit := r.p.cfg.MaxKeys; {
	case keys == 0:
		return invalid("no keys")
	case keys > limit && !protocols[r.caller.Protocol].sizeLimited:
		return invalid("%d keys in one request, at most %d are allowed: split it", keys, limit)
	}
	return nil
}

// authorize makes the per-key permission checks. Advancing an existing counter, or forcing an advance,
// needs a higher role. A user may be restricted to a space or key prefix.
func (r *Request) authorize(items []Item) error {
	login := r.caller.Login
	if r.op == Advance && slices.ContainsFunc(items, func(it Item) bool { return !it.IfNone || it.Force }) {
		if err := login.May(access.AdvanceRule); err != nil {
			return err
		}
	}
	if !login.Narrow() {
		return nil
	}
	for i := range items {
		it := &items[i]
		if it.Hashed() { // a hashed name cannot be checked against the user's key prefix
			return login.May(access.Rule{Role: r.op.rule.Role, Scope: access.Whole})
		}
		if err := login.Key(it.Space.Name, it.Name); err != nil {
			return err
		}
	}
	return nil
}

// cutoverPolicy keeps clients from bypassing a running migration from Redis, which may still
// increment the migrated keys. A request for such a key goes to Config.Cutover or is rejected.
// Requests from other nodes have already passed this check.
func (r *Request) cutoverPolicy(items []Item) (divert bool, err error) {
	cutover := r.p.cfg.Guard.Cutover()
	if cutover == nil {
		return false, nil
	}
	serves := protocols[r.caller.Protocol].servesCutover
	if !serves && (r.op.duringCutover || r.caller.Login.ProvenNode()) {
		return false, nil
	}
	for i := range items {
		switch key := items[i].RedisKey(); {
		case serves && cutover.Matches(key):
			return true, nil
		case cutover.Has(items[i].Space.Name, key):
			return false, &access.DeniedError{
				Code: seqpb.Code_CODE_INVALID_ARGUMENT,
				Text: fmt.Sprintf("key %q is part of a cutover from Redis: use the Redis port for it until the cutover ends (see seqctl cutover)", key),
			}
		}
	}
	return false, nil
}

var errCutoverStarted = status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "a cutover of this key started during the call")

// failCutoverRaces fails allocations that overlapped with the start of a migration from Redis.
// Redis may have copied a counter before the allocation, and would then issue the same numbers
// again.
func (r *Request) failCutoverRaces(items []Item) {
	now := r.p.cfg.Guard.Cutover()
	if now == nil || r.op != Alloc || r.cutover != nil && r.cutover.ID == now.ID {
		return
	}
	for i := range items {
		if divert, err := r.cutoverPolicy(items[i : i+1]); (divert || err != nil) && items[i].Err == nil && !items[i].Pending() {
			items[i].Finish(errCutoverStarted)
		}
	}
}

// stillAllowed repeats the access checks after the user list or the Redis cutover has changed.
func (r *Request) stillAllowed() error {
	if err := r.caller.Login.May(r.op.rule); err != nil {
		return err
	}
	if err := r.authorize(r.Items); err != nil {
		return err
	}
	_, err := r.cutoverPolicy(r.Items)
	return err
}
