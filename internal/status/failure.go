package status

import (
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Failure describes why a request, or one of its keys, was rejected. Nothing was executed, unless
// Code is CODE_UNKNOWN_RESULT.
type Failure struct {
	Code    seqpb.Code
	Message string
	// Owner is the address of the key's owner, if known. It is set only with CODE_NOT_OWNER.
	Owner string
	// Set is the name of the owner's Set. Empty means this node's Set.
	Set string
	// Epoch is the fencing token of the key's section in the owner's Set, if known.
	Epoch terms.Epoch
	// Reserving is true if the key is busy (CODE_BUSY) because its owner is reserving more numbers.
	// The caller may retry without backoff.
	Reserving bool
}

func (f *Failure) Error() string { return CodeText(f.Code) + ": " + f.Message }

// SeqCode returns the failure's code, for CodeOf.
func (f *Failure) SeqCode() seqpb.Code { return f.Code }

// Refusef returns a Failure with the given code and a formatted message.
func Refusef(code seqpb.Code, format string, args ...any) *Failure {
	return &Failure{Code: code, Message: fmt.Sprintf(format, args...)}
}

// FailureOf returns the Failure that err wraps, or a new Failure with the same code and text. It
// returns nil if err is nil.
func FailureOf(err error) *Failure {
	var f *Failure
	if err == nil || errors.As(err, &f) {
		return f
	}
	return &Failure{Code: CodeOf(err), Message: err.Error()}
}

// At converts f to a protobuf message. The argument is the index of the failed key in the request.
func (f *Failure) At(i int) *seqpb.Failure {
	return &seqpb.Failure{Index: uint32(i), Code: f.Code, Message: f.Message, OwnerAddr: f.Owner, OwnerSet: f.Set, Epoch: uint64(f.Epoch), Reserving: f.Reserving}
}
