package status

import (
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// ErrOverloaded refuses work that has waited in a node's queue for too long. Its message is part of the
// protocol: it tells SDKs to send less, which would not help against other causes of BUSY.
var ErrOverloaded = &Failure{Code: seqpb.Code_CODE_BUSY, Message: "this node is overloaded"}

// IsOverloaded reports whether err is ErrOverloaded, as received from a node.
func IsOverloaded(err error) bool {
	f, ok := errors.AsType[*Failure](err)
	return ok && f.Code == ErrOverloaded.Code && f.Message == ErrOverloaded.Message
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
