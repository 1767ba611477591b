package status

import (
	"strings"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Do not change the strings in this file: released versions store them and compare against them.

// UnknownAlloc starts the error message for an RPC that names an AllocSvr that is not in the Set.
const UnknownAlloc = "there is no allocsvr"

// IsUnknownAlloc reports whether r is the error for an unknown AllocSvr. It matches the message
// text, because that error has no code of its own.
func IsUnknownAlloc(r *seqpb.Refusal) bool {
	return r.GetCode() == seqpb.RefusalCode_REFUSAL_INVALID && strings.HasPrefix(r.GetMessage(), UnknownAlloc)
}
