package client

import "github.com/seqsvr/seqsvr/internal/terms"

// keysByID finds a client's own keys among the changes of a whole space, which a resuming stream gets. It is
// kept all the time, because building it for a million keys would delay those changes. The keys with the same
// slot form a list. watchHub.mu guards it.
type keysByID map[uint64]*watchedKey

// slotOf takes a third of the memory of the ID itself.
func slotOf(id terms.Key) uint64 { return id.Hi ^ id.Lo }

func (all keysByID) add(k *watchedKey) {
	slot := slotOf(k.id)
	k.nextInSlot = all[slot]
	if k.nextInSlot != nil {
		k.nextInSlot.prevInSlot = k
	}
	all[slot] = k
}

func (all keysByID) remove(k *watchedKey) {
	prev, next := k.prevInSlot, k.nextInSlot
	k.prevInSlot, k.nextInSlot = nil, nil
	if next != nil {
		next.prevInSlot = prev
	}
	switch {
	case prev != nil:
		prev.nextInSlot = next
	case next != nil:
		all[slotOf(k.id)] = next
	default:
		delete(all, slotOf(k.id))
	}
}

// reached passes a committed change to the keys that it concerns. It may be older than a key's watch, so it is
// no first value. Nor does it end a key's failure.
func (all keysByID) reached(id terms.Key, value terms.Seq) {
	for k := all[slotOf(id)]; k != nil; k = k.nextInSlot {
		if k.id == id && k.seen && k.retry == nil {
			k.receive(int64(value), false)
		}
	}
}
