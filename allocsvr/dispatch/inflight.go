package dispatch

import (
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// This file bounds the keys in flight, and with them the memory of requests.
//
// A large request holds its keys from before they are decoded into items, and is refused as a whole
// if there is no room. A small request holds its keys only once it blocks, so the warm path counts
// nothing. If there is no room, it still gets the answers that are in memory.
//
// Reads find no room once half of it is taken, so a storm of them leaves the other half to allocations.

// DefaultMaxKeysInFlight is the default of Config.MaxKeysInFlight.
const DefaultMaxKeysInFlight = 100_000

// requestKeys is the least number of keys that a request counts as, for its goroutine and buffers.
const requestKeys = 4

// errNoRoom refuses keys for which the node has no room. Nothing was executed for them.
// errNoRoomInSurge also names overload as the cause.
var (
	errNoRoom        = status.Refusef(seqpb.Code_CODE_BUSY, "this node %s", noRoomText)
	errNoRoomInSurge = status.BecauseOverloaded(status.Refusef(seqpb.Code_CODE_BUSY, noRoomText))
)

const noRoomText = "has too many keys in flight (max_keys_in_flight): back off and try again"

// noRoom returns the refusal for keys that find no room. In a surge, SDKs must send less instead of trying
// another node. If only a stall has used up the room, another node may well serve them.
func (r *Request) noRoom() error {
	if r.p.Congested(r.op) {
		return errNoRoomInSurge
	}
	return errNoRoom
}

// keyCount counts the keys in flight of one class of requests.
type keyCount struct {
	atomic.Int64
	_ [56]byte // Warm requests read the counts, so each has its own cache line.
}

// inFlight has a count for each class. Small requests have their own, so that large ones cannot
// starve them. Frames requests have their own, because forwarded requests wait for them: with one
// count, two full nodes would refuse each other's work until all of it had timed out.
type inFlight struct {
	frames, forwarding struct{ small, large keyCount }
}

func (r *Request) keyCount(large bool) *keyCount {
	class := &r.p.inFlight.frames
	if r.Forwards() {
		class = &r.p.inFlight.forwarding
	}
	if large {
		return &class.large
	}
	return &class.small
}

// keysMax returns the count at which there is no room for the request.
func (r *Request) keysMax() int64 {
	limit := int64(r.p.cfg.MaxKeysInFlight)
	if r.op == Current || r.op == Diff || r.op == Gaps {
		return (limit + 1) / 2
	}
	return limit
}

// largeBuffers holds Requests only for their large buffers. Small requests never get these, or each
// one that waits could pin megabytes.
var largeBuffers = sync.Pool{New: func() any { return new(Request) }}

// Expect announces the number of keys before the first Add. It fails with BUSY if the
// request is large and the node has no room for it.
func (r *Request) Expect(keys int) error {
	if r.err != nil || keys <= largeKeys || r.heldIn != nil {
		return r.err
	}
	// Any room admits a request of any size. An idle node thus refuses none, and the largest
	// requests have the same chance as others.
	count, n := r.keyCount(true), int64(keys)
	if count.Add(n)-n >= r.keysMax() {
		count.Add(-n)
		r.p.cfg.Admission.CountRefusal(r.Work(keys))
		r.err = r.noRoom()
		return r.err
	}
	r.heldIn, r.heldKeys = count, n
	if r.spare == nil {
		r.spare = largeBuffers.Get().(*Request)
		r.swapBuffers()
	}
	return nil
}

func (r *Request) swapBuffers() {
	r.Items, r.spare.Items = r.spare.Items, r.Items
	r.names, r.spare.names = r.spare.names, r.names
	r.Scratch, r.spare.Scratch = r.spare.Scratch, r.Scratch
}

// returnBuffers undoes the loan that Expect made. The caller has emptied r.Items.
func (r *Request) returnBuffers() {
	if r.spare == nil {
		return
	}
	r.swapBuffers()
	if cap(r.spare.Items) <= pooledKeys {
		largeBuffers.Put(r.spare)
	}
	r.spare = nil
}

// mayBlock reports whether there is room for the request to wait. Requests that pass at the same
// moment may all wait, so the limit can be exceeded by the few that are running.
func (r *Request) mayBlock() bool {
	return r.heldIn != nil || r.keyCount(false).Load() < r.keysMax()
}

// holdKeys counts the keys of a small request that is about to block.
func (r *Request) holdKeys() {
	if r.heldIn == nil && len(r.Items) > 0 {
		r.heldIn, r.heldKeys = r.keyCount(false), int64(max(len(r.Items), requestKeys))
		r.heldIn.Add(r.heldKeys)
	}
}

// releaseKeys leaves heldIn set, so that a stream is not counted again after its first message.
func (r *Request) releaseKeys() {
	if r.heldKeys > 0 {
		r.heldIn.Add(-r.heldKeys)
		r.heldKeys = 0
	}
}

// shed answers the keys that need no waiting, and refuses the others.
func (r *Request) shed(op *Operation) {
	r.runNonBlocking(op)
	refused, refusal := 0, r.noRoom()
	for i := range r.Items {
		if it := &r.Items[i]; it.Pending() || (r.Forwards() && it.unserved()) {
			it.Finish(refusal)
			refused++
		}
	}
	if refused > 0 {
		r.p.cfg.Admission.CountRefusal(r.Work(refused))
	}
}

// replyBytesPerKey converts the size of a reply into keys of about the same memory.
const replyBytesPerKey = 1 << 10

// HoldReply counts an encoded reply of a forwarding protocol until release is called, so that slow
// readers cannot pile up large replies after their requests have ended.
func (p *Pipeline) HoldReply(bytes int) (release func()) {
	n := int64(bytes / replyBytesPerKey)
	if n == 0 {
		return func() {}
	}
	p.inFlight.forwarding.large.Add(n)
	return func() { p.inFlight.forwarding.large.Add(-n) }
}

func (f *inFlight) total() int64 {
	return f.frames.small.Load() + f.frames.large.Load() + f.forwarding.small.Load() + f.forwarding.large.Load()
}
