package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Kind classifies a failure, and determines what the caller can do about it; see the table in the
// package comment. Kind implements error, so that errors.Is(err, ErrBusy) works.
type Kind uint8

// Each Kind has the value of the corresponding protocol code.
const (
	KindNotOwner        = Kind(seqpb.Code_CODE_NOT_OWNER)
	KindStaleEpoch      = Kind(seqpb.Code_CODE_STALE_EPOCH)
	KindLeaseExpired    = Kind(seqpb.Code_CODE_LEASE_EXPIRED)
	KindBusy            = Kind(seqpb.Code_CODE_BUSY)
	KindNotReady        = Kind(seqpb.Code_CODE_NOT_READY)
	KindUnknownResult   = Kind(seqpb.Code_CODE_UNKNOWN_RESULT)
	KindInvalidArgument = Kind(seqpb.Code_CODE_INVALID_ARGUMENT)
	KindExhausted       = Kind(seqpb.Code_CODE_EXHAUSTED)
	KindUnauthorized    = Kind(seqpb.Code_CODE_UNAUTHORIZED)
	KindUnavailable     = Kind(seqpb.Code_CODE_UNAVAILABLE)
	// KindRequestIDExpired occurs only for a caller that passes on an ID which another SDK generated.
	KindRequestIDExpired = Kind(seqpb.Code_CODE_REQUEST_ID_EXPIRED)
)

// These sentinel errors are for use with errors.Is.
var (
	ErrNotOwner         error = KindNotOwner
	ErrStaleEpoch       error = KindStaleEpoch
	ErrLeaseExpired     error = KindLeaseExpired
	ErrBusy             error = KindBusy
	ErrNotReady         error = KindNotReady
	ErrUnknownResult    error = KindUnknownResult
	ErrInvalidArgument  error = KindInvalidArgument
	ErrExhausted        error = KindExhausted
	ErrUnauthorized     error = KindUnauthorized
	ErrUnavailable      error = KindUnavailable
	ErrRequestIDExpired error = KindRequestIDExpired
)

// ErrClosed is wrapped in the KindUnavailable error that calls on a closed Client return.
var ErrClosed = errors.New("the client is closed")

func (k Kind) Error() string { return status.CodeText(seqpb.Code(k)) }

func (k Kind) outcome() string {
	switch {
	case k == KindUnknownResult:
		return "it may or may not have been allocated; "
	case k.Remedy() != unknownKind:
		return "nothing was allocated; "
	}
	return ""
}

// Remedy describes what the caller can do about the error.
func (k Kind) Remedy() string {
	switch k {
	case KindNotOwner, KindStaleEpoch, KindLeaseExpired, KindNotReady, KindUnavailable:
		return "try again, with a longer deadline if this persists"
	case KindBusy:
		return "try again later, or with fewer calls at once"
	case KindUnknownResult:
		return "use a request id to make such a call safe to retry"
	case KindInvalidArgument:
		return "correct the call"
	case KindExhausted:
		return "the key has no numbers left"
	case KindUnauthorized:
		return "check the credentials"
	case KindRequestIDExpired:
		return "an earlier attempt may have allocated; supply your own request id to retry for longer"
	}
	return unknownKind
}

const unknownKind = "this client does not know the error; a newer one might"

// Error is the failure of a call for one key. errors.Is matches both the sentinel of its kind, such
// as ErrBusy, and its cause, such as context.DeadlineExceeded.
type Error struct {
	Kind Kind
	// Key is zero if the failure is not specific to one key.
	Key Key
	// Owner is the address that answered or was called last, if any.
	Owner string
	// Epoch is the last known ownership version (epoch) of the key's section. It helps to diagnose
	// routing errors.
	Epoch uint64
	// Err is the cause.
	Err error
	// For a read-only call, the error text does not say whether a number was allocated.
	reads bool
	watch bool
	// An advance takes no request ID, and is always safe to repeat.
	advances bool
	// callersID is set if the caller supplied a request ID, and can therefore repeat the call.
	callersID bool
	// expired is set if the result stays unknown, because the stores have evicted the request ID.
	expired bool
	// spent is nil unless the call has timed out.
	spent *timeSpent
}

func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.Detail())
	if e.spent != nil {
		fmt.Fprintf(&b, " (%s)", e.spent)
	}
	b.WriteString(": ")
	if e.watch {
		b.WriteString("retrying in the background")
		return b.String()
	}
	if e.advances && e.Kind == KindUnknownResult {
		b.WriteString("the counter may or may not have been advanced; repeat the call")
		return b.String()
	}
	if !e.reads {
		b.WriteString(e.Kind.outcome())
	}
	switch {
	case errors.Is(e.Err, ErrWrongCluster):
		b.WriteString(wrongClusterRemedy)
	case e.expired:
		b.WriteString("a retry cannot tell which; supply your own request id to retry for longer")
	case e.Kind == KindUnknownResult && e.callersID:
		b.WriteString("repeat the call with the same request id")
	default:
		b.WriteString(e.Kind.Remedy())
	}
	return b.String()
}

// Detail describes what went wrong. Unlike Error, it omits whether a number was allocated and what
// the caller should do.
func (e *Error) Detail() string {
	var b strings.Builder
	if e.Key != (Key{}) {
		fmt.Fprintf(&b, "key %s: ", e.Key)
	}
	b.WriteString(e.Kind.Error())
	if e.Owner != "" {
		fmt.Fprintf(&b, " at %s", e.Owner)
	}
	if e.Err != nil {
		fmt.Fprintf(&b, ": %s", e.cause())
	}
	return b.String()
}

func (e *Error) cause() string {
	//nolint:errorlint // only the outermost error repeats the kind
	if r, ok := e.Err.(*status.Failure); ok && Kind(r.Code) == e.Kind {
		return r.Message
	}
	return e.Err.Error()
}

// SeqCode returns the error's protocol code. A server that uses this client can pass the code on to
// its own callers.
func (e *Error) SeqCode() seqpb.Code { return seqpb.Code(e.Kind) }

// Is makes an unknown result that no retry can resolve match ErrRequestIDExpired too.
func (e *Error) Is(target error) bool { return e.expired && target == ErrRequestIDExpired }

// Unwrap returns the sentinel error of the kind, such as ErrBusy, and the underlying cause.
func (e *Error) Unwrap() []error {
	if e.Err == nil {
		return []error{e.Kind}
	}
	return []error{e.Kind, e.Err}
}

// PartialError is returned with the results of AllocMany and CurrentMany when
// some of the keys failed; each result has its own Err.
type PartialError struct {
	Failed, Total int
	// First is the error of the first key that failed.
	First error
}

func (e *PartialError) Error() string {
	if e.Failed == 1 && e.Total == 1 {
		return e.First.Error()
	}
	return fmt.Sprintf("%d of %d keys failed, the first: %v", e.Failed, e.Total, e.First)
}

func (e *PartialError) Unwrap() error { return e.First }

func invalid(k Key, format string, args ...any) error {
	return &Error{Kind: KindInvalidArgument, Key: k, Err: fmt.Errorf(format, args...)}
}

// kindOfRead converts a protocol code to a Kind for a read-only call. It maps UnknownResult to
// Unavailable, because a read cannot have allocated anything.
func kindOfRead(code seqpb.Code) Kind {
	if code == seqpb.Code_CODE_UNKNOWN_RESULT {
		return KindUnavailable
	}
	return Kind(code)
}

func asReadError(err error) error {
	//nolint:errorlint // one of this call, so that nothing is around it
	if e, ok := err.(*Error); ok {
		e.reads = true
	}
	return err
}

func joinErrors(a, b error) error {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return fmt.Errorf("%w; %w", a, b)
}
