package frames

import (
	"context"
	"errors"
	"strings"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Failure is the status of a call that ends without a reply: a gRPC status code and a message, the
// same as over gRPC. This error type alone does not show whether the call was executed.
type Failure struct {
	Code uint32
	Text string
}

// The protocol uses the following gRPC status codes.
const (
	grpcOK                 = 0
	grpcCanceled           = 1
	grpcUnknown            = 2
	grpcInvalidArgument    = 3
	grpcDeadlineExceeded   = 4
	grpcPermissionDenied   = 7
	grpcResourceExhausted  = 8
	grpcFailedPrecondition = 9
	grpcAborted            = 10
	grpcOutOfRange         = 11
	grpcUnimplemented      = 12
	grpcInternal           = 13
	grpcUnavailable        = 14
	grpcUnauthenticated    = 16
)

// statusOf maps seqsvr codes to gRPC codes. Several share one gRPC code, so the message starts with
// the name of the exact code.
var statusOf = map[seqpb.Code]uint32{
	seqpb.Code_CODE_NOT_OWNER:          grpcFailedPrecondition,
	seqpb.Code_CODE_STALE_EPOCH:        grpcAborted,
	seqpb.Code_CODE_LEASE_EXPIRED:      grpcUnavailable,
	seqpb.Code_CODE_BUSY:               grpcResourceExhausted,
	seqpb.Code_CODE_NOT_READY:          grpcUnavailable,
	seqpb.Code_CODE_UNKNOWN_RESULT:     grpcUnknown,
	seqpb.Code_CODE_INVALID_ARGUMENT:   grpcInvalidArgument,
	seqpb.Code_CODE_EXHAUSTED:          grpcOutOfRange,
	seqpb.Code_CODE_UNAUTHORIZED:       grpcUnauthenticated,
	seqpb.Code_CODE_UNAVAILABLE:        grpcUnavailable,
	seqpb.Code_CODE_REQUEST_ID_EXPIRED: grpcAborted,
}

const codePrefix = "CODE_"

// FailureOf converts a handler's error to a status. For an unclassified error, it returns an
// internal error and known is false.
func FailureOf(err error) (s *Failure, known bool) {
	var coded interface {
		error
		SeqCode() seqpb.Code
	}
	switch {
	case errors.As(err, &s):
		return s, true
	case errors.As(err, &coded):
		return codedFailure(coded.SeqCode(), strings.TrimPrefix(err.Error(), status.CodeText(coded.SeqCode())+": ")), true
	case errors.Is(err, terms.ErrBadKey):
		return codedFailure(seqpb.Code_CODE_INVALID_ARGUMENT, err.Error()), true
	case errors.Is(err, context.DeadlineExceeded):
		return &Failure{grpcDeadlineExceeded, err.Error()}, true
	case errors.Is(err, context.Canceled):
		return &Failure{grpcCanceled, err.Error()}, true
	}
	return &Failure{grpcInternal, err.Error()}, false
}

func codedFailure(c seqpb.Code, text string) *Failure {
	code, ok := statusOf[c]
	if !ok {
		code = grpcInternal
	}
	return &Failure{code, strings.TrimPrefix(c.String(), codePrefix) + ": " + text}
}

func (s *Failure) Error() string { return s.Text }

// Unwrap lets errors.Is match context.DeadlineExceeded for a call that timed out.
func (s *Failure) Unwrap() error {
	if s.Code == grpcDeadlineExceeded {
		return context.DeadlineExceeded
	}
	return nil
}

// Ours extracts the seqsvr error code and message from the failure's text. It returns false if the
// text contains no such code.
func (s *Failure) Ours() (code seqpb.Code, text string, ok bool) {
	name, text, found := strings.Cut(s.Text, ": ")
	v, known := seqpb.Code_value[codePrefix+name]
	if !found || !known || statusOf[seqpb.Code(v)] != s.Code {
		return 0, "", false
	}
	return seqpb.Code(v), text, true
}

// Refusal returns the status as a *status.Failure if it shows that the server rejected the call,
// and nil otherwise.
func (s *Failure) Refusal() *status.Failure {
	if code, text, ok := s.Ours(); ok {
		return &status.Failure{Code: code, Message: text}
	}
	switch s.Code {
	case grpcUnimplemented, grpcInvalidArgument:
		return &status.Failure{Code: seqpb.Code_CODE_INVALID_ARGUMENT, Message: s.Text}
	case grpcUnauthenticated, grpcPermissionDenied:
		return &status.Failure{Code: seqpb.Code_CODE_UNAUTHORIZED, Message: s.Text}
	case grpcResourceExhausted:
		return &status.Failure{Code: seqpb.Code_CODE_BUSY, Message: s.Text}
	}
	return nil
}
