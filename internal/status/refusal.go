package status

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Refusal builds the protobuf message that a StoreSvr sends when it rejects a request.
func Refusal(code seqpb.RefusalCode, format string, args ...any) *seqpb.Refusal {
	return &seqpb.Refusal{Code: code, Message: fmt.Sprintf(format, args...)}
}

// Invalid returns the Refusal for a request that can never succeed as written.
func Invalid(format string, args ...any) *seqpb.Refusal {
	return Refusal(seqpb.RefusalCode_REFUSAL_INVALID, format, args...)
}

// Refused is the error for a request that a StoreSvr rejected without executing it.
type Refused struct{ *seqpb.Refusal }

func (e *Refused) Error() string { return e.Message }

// Invalidf returns a *Refused error for a request that can never succeed as written.
func Invalidf(format string, args ...any) error { return &Refused{Invalid(format, args...)} }

// Key converts and validates a key from a protocol message.
func Key(r *seqpb.KeyRef) (terms.Key, error) {
	if r == nil || r.Space > maxSpaceID {
		return terms.Key{}, Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "a key without a valid space")
	}
	return terms.Key{Space: terms.SpaceID(r.Space), Hi: r.Hi, Lo: r.Lo}, nil
}

// KeyRef converts a key to its protocol message.
func KeyRef(k terms.Key) *seqpb.KeyRef {
	return &seqpb.KeyRef{Space: uint32(k.Space), Hi: k.Hi, Lo: k.Lo}
}

// KeyRefs converts keys to their protocol messages.
func KeyRefs(keys []terms.Key) []*seqpb.KeyRef {
	refs := make([]*seqpb.KeyRef, len(keys))
	for i, k := range keys {
		refs[i] = KeyRef(k)
	}
	return refs
}
