package status

import (
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Failure is why a request, or one key of it, was refused. Nothing was done, unless Code
// is CODE_UNKNOWN_RESULT.
type Failure struct {
	Code    seqpb.Code
	Message string
	// Owner is where to go instead, with CODE_NOT_OWNER, as far as this node knows.
	Owner string
	// Set that the owner is of; empty: this node's.
	Set string
	// Epoch of the section in that Set, where known.
	Epoch terms.Epoch
	// Reserving goes with CODE_BUSY if a retry needs no backoff.
	Reserving bool
}

func (f *Failure) Error() string { return CodeText(f.Code) + ": " + f.Message }

// SeqCode implements the convention of this package.
func (f *Failure) SeqCode() seqpb.Code { return f.Code }

// Refusef makes a Failure without an owner.
func Refusef(code seqpb.Code, format string, args ...any) *Failure {
	return &Failure{Code: code, Message: fmt.Sprintf(format, args...)}
}

// FailureOf is the failure that err is, or one that says the same; nil for nil.
func FailureOf(err error) *Failure {
	var f *Failure
	if err == nil || errors.As(err, &f) {
		return f
	}
	return &Failure{Code: CodeOf(err), Message: err.Error()}
}

// At is the message that says so of key i of a request.
func (f *Failure) At(i int) *seqpb.Failure {
	return &seqpb.Failure{Index: uint32(i), Code: f.Code, Message: f.Message, OwnerAddr: f.Owner, OwnerSet: f.Set, Epoch: uint64(f.Epoch), Reserving: f.Reserving}
}
