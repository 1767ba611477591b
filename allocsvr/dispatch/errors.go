package dispatch

import (
	"errors"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func invalid(format string, args ...any) error {
	return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, format, args...)
}

func badKey(i, n int, err error) error {
	if n == 1 {
		return invalid("%v", err)
	}
	return invalid("key %d: %v", i, err)
}

func codeOf(err error) seqpb.Code {
	if coded, ok := err.(interface{ SeqCode() seqpb.Code }); ok { // unlike errors.As, this does not allocate
		return coded.SeqCode()
	}
	if errors.Is(err, terms.ErrBadKey) {
		return seqpb.Code_CODE_INVALID_ARGUMENT
	}
	return status.CodeOf(err)
}

// misrouted reports whether an error code means that the request was not executed and may succeed
// on another node.
func misrouted(c seqpb.Code) bool {
	switch c {
	case seqpb.Code_CODE_NOT_OWNER, seqpb.Code_CODE_STALE_EPOCH, seqpb.Code_CODE_LEASE_EXPIRED,
		seqpb.Code_CODE_NOT_READY, seqpb.Code_CODE_UNAVAILABLE:
		return true
	}
	return false
}

// Retryable reports whether err is temporary and nothing was allocated.
func Retryable(err error) bool {
	code := codeOf(err)
	return code == seqpb.Code_CODE_BUSY || misrouted(code)
}

// forwardedError wraps the error of a forwarded request. It reports routing errors such as
// NOT_OWNER as UNAVAILABLE, because the client does not choose nodes and cannot act on them.
type forwardedError struct{ error }

func (e forwardedError) Unwrap() error { return e.error }

func (e forwardedError) SeqCode() seqpb.Code {
	if code := codeOf(e.error); !misrouted(code) {
		return code
	}
	return seqpb.Code_CODE_UNAVAILABLE
}

// ForwardedFailure converts a Remote's error to the failure returned to the client.
func ForwardedFailure(err error) *status.Failure { return failureOf(forwardedError{err}) }

// failureOf converts err to a Failure. It must not unwrap err: the inner error may say that a retry
// was rejected, even though the first attempt may have allocated numbers.
func failureOf(err error) *status.Failure {
	if f, ok := err.(*status.Failure); ok { //nolint:errorlint // see above
		return f
	}
	return &status.Failure{Code: codeOf(err), Message: err.Error()}
}
