package dispatch

import (
	"strconv"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// RequestID makes an allocation idempotent.
type RequestID = [16]byte

// RedisKey is a key in the form in which a Redis client sent it.
type RedisKey struct {
	Key  string
	Hash bool
}

// Item is one key of a request, with its arguments and its result.
type Item struct {
	Space *terms.Space
	Key   terms.Key
	// Name is the key's name, or empty if the key is a uid or only its hash is known. The slice is
	// valid only during the request.
	Name []byte
	// Derived is the original Redis key if the counter has a different name, and otherwise nil.
	Derived *RedisKey

	// ID is the request ID of an Alloc operation, and N is how many numbers it allocates.
	ID *RequestID
	N  uint32
	// FreshID is set if ID was made up after the key's space became exact.
	FreshID bool
	// IfNone, Issued, Force and To are the arguments of Advance; see client.Target.
	IfNone, Issued, Force bool
	To                    terms.Seq
	// Diff asks Current for InGaps too. Last is then the last number that the reader has. Either all items
	// of a request have Diff set, or none.
	Diff bool
	Last terms.Seq

	// Err is the item's error. The results below are valid only if it is nil.
	Err error
	// Value is the counter after the operation; for Alloc, the last number allocated.
	Value terms.Seq
	// Before is the counter's value before the Alloc or Advance operation.
	Before terms.Seq
	// Gaps lists the key's ranges whose numbers may not have been issued. Alloc reports only one that
	// ends just before the allocated numbers.
	Gaps []status.Gap
	// InGaps counts the numbers after Last that lie in gaps. It is -1 unless the gaps were read.
	InGaps int64
	// MaxSeq is the key's bound, which Gaps reads too.
	MaxSeq int64
	// WindowSinceMs is the Unix time since which request IDs are remembered.
	WindowSinceMs uint64
	// Replayed is true if the numbers come from an earlier request with the same ID.
	Replayed bool
	// Presence records whether the key exists. Use the Exists and Existed methods to interpret it.
	Presence terms.Presence

	done bool
	// forwarded is set once the item has been sent to its owner.
	forwarded bool
}

// Pending reports whether the item still needs an answer from the local backend.
func (it *Item) Pending() bool { return !it.done }

// Finish marks the item as answered, or as failed if err is not nil.
func (it *Item) Finish(err error) { it.done, it.Err = true, err }

// Advanced reports whether Advance changed the counter.
func (it *Item) Advanced() bool { return it.Value > it.Before }

// Exists reports whether Current found the key.
func (it *Item) Exists() bool { return it.Presence.Exists(it.Value) }

// Existed reports whether the key existed before Advance ran. The result is meaningful only if the
// caller set Item.Issued.
func (it *Item) Existed() bool { return it.Presence.Exists(it.Before) }

// Hashed reports whether only the hash of the key's name is known.
func (it *Item) Hashed() bool { return it.Space.Kind == terms.KindName && len(it.Name) == 0 }

// RedisKey returns the key as a Redis client sent it.
func (it *Item) RedisKey() string {
	if it.Derived != nil {
		return it.Derived.Key
	}
	return it.Text()
}

// Text returns the name, or the uid in decimal.
func (it *Item) Text() string {
	if it.Space.Kind == terms.KindUID {
		return strconv.FormatUint(it.Key.UID(), 10)
	}
	return string(it.Name)
}
