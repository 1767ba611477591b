package status

import (
	"errors"
	"fmt"
	"strings"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// ErrOverloaded refuses work that has waited in a node's queue for too long. Its message is part of the
// protocol: it tells SDKs to send less, which would not help against other causes of BUSY.
var ErrOverloaded = &Failure{Code: seqpb.Code_CODE_BUSY, Message: "this node is overloaded"}

// ErrTooManyWaiting refuses keys that need the stores while max_in_flight requests are waiting for them.
var ErrTooManyWaiting = &Failure{Code: seqpb.Code_CODE_BUSY, Message: "too many requests wait for the store group; back off"}

// BecauseOverloaded returns a failure with the same code, which names overload as its cause.
func BecauseOverloaded(f *Failure) *Failure {
	return &Failure{Code: f.Code, Message: ErrOverloaded.Message + ", and " + f.Message}
}

// IsOverloaded reports whether err is ErrOverloaded or a result of BecauseOverloaded, as received from a
// node.
func IsOverloaded(err error) bool {
	f, ok := errors.AsType[*Failure](err)
	if !ok || f.Code != ErrOverloaded.Code && f.Code != seqpb.Code_CODE_UNKNOWN_RESULT {
		return false
	}
	return strings.HasPrefix(f.Message, ErrOverloaded.Message)
}

// SetDownError is why a key fails without an attempt: its Set has served nothing for some seconds.
type SetDownError struct {
	Set string
	// Last is the failure of the latest probe.
	Last error
}

func (e *SetDownError) Error() string { return fmt.Sprintf("Set %s is down: %v", e.Set, e.Last) }

// SeqCode makes the error retryable.
func (*SetDownError) SeqCode() seqpb.Code { return seqpb.Code_CODE_UNAVAILABLE }
