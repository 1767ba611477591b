package rpc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cloudwego/kitex/pkg/kerrors"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/codes"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/status"

	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func encodeStatus(err error) *status.Status {
	var de *kerrors.DetailedError
	if errors.As(err, &de) && de.Is(kerrors.ErrBiz) && de.Unwrap() != nil {
		err = de.Unwrap() // strip Kitex's "biz error" wrapper
	}
	f, known := frames.FailureOf(err)
	if known {
		return status.New(codes.Code(f.Code), f.Text)
	}
	if errors.As(err, &de) && de.Is(kerrors.ErrPanic) {
		return status.New(codes.Internal, frames.PanicText)
	}
	if st, ok := status.FromError(err); ok {
		return st
	}
	return status.New(codes.Internal, err.Error())
}

func failure(st *status.Status) *frames.Failure {
	return &frames.Failure{Code: uint32(st.Code()), Text: st.Message()}
}

// Error describes a failed call.
type Error struct {
	// Method is the method name, such as "Alloc", and Addr is the address that was called.
	Method, Addr string
	// Code is the server's code if it rejected the call, CODE_UNAVAILABLE if the call was not sent,
	// and CODE_UNKNOWN_RESULT otherwise.
	Code seqpb.Code
	// NotSent is set if the call was certainly not executed, so that it is safe to retry on another
	// node.
	NotSent bool
	// Answered is true if the error came from the server. In that case the call had no effect,
	// unless Code is CODE_UNKNOWN_RESULT.
	Answered bool
	// Text is the message without the code.
	Text string
	err  error
}

func (e *Error) Error() string {
	switch {
	case e.Answered:
		return fmt.Sprintf("%s refused %s: %s", e.Addr, e.Method, e.Text)
	case e.NotSent:
		return fmt.Sprintf("%s at %s was not sent: %s", e.Method, e.Addr, e.Text)
	}
	return fmt.Sprintf("%s at %s: outcome unknown: %s", e.Method, e.Addr, e.Text)
}

func (e *Error) Unwrap() error { return e.err }

// SeqCode returns the error's code, so that a handler can pass the error on to its own caller.
func (e *Error) SeqCode() seqpb.Code { return e.Code }

// These Kitex error messages mean that a call never reached the server's handler. Kitex offers no
// way to detect that other than by matching the text.
var unprocessed = []string{
	"the connection is draining",
	"the stream is rejected because server is draining the connection",
	// Kitex returns this error before it writes the request.
	"the stream is done",
	reset + " with error code: REFUSED_STREAM",
}

// Kitex's error message for a reset stream starts with this text. Such an error looks like a
// rejection by the server, but the outcome is unknown. A proxy may have reset the stream, or the
// call may already have run.
const reset = "stream terminated by RST_STREAM"

// classify converts a Kitex error to an *Error. ctxErr is the error of the call's context at the
// time that the call returned.
func classify(method, addr string, err, ctxErr error) error {
	if err == nil {
		return nil
	}
	e := &Error{Method: method, Addr: addr, Code: seqpb.Code_CODE_UNKNOWN_RESULT, Text: err.Error(), err: err}
	st, isStatus := status.FromError(err)
	if isStatus {
		e.Text = strings.TrimSuffix(st.Message(), " [biz error]") // Kitex adds this suffix to handler errors
	}
	if ctxErr == nil && errors.Is(err, kerrors.ErrRPCTimeout) {
		ctxErr = context.DeadlineExceeded // Kitex can time out just before the context does
	}
	if ctxErr != nil {
		// The outcome is unknown even if the dial has not succeeded. Kitex keeps dialing in the
		// background, and may still send the request.
		e.Text, e.err = ctxErr.Error(), errors.Join(ctxErr, err)
		return e
	}
	if errors.Is(err, kerrors.ErrGetConnection) {
		e.NotSent, e.Code, e.Text = true, seqpb.Code_CODE_UNAVAILABLE, dialText(err)
		return e
	}
	if !isStatus {
		return e
	}
	if _, _, ours := failure(st).Ours(); ours {
		e.handle(st)
		return e
	}
	if slices.ContainsFunc(unprocessed, func(text string) bool { return strings.HasPrefix(st.Message(), text) }) {
		e.NotSent, e.Code = true, seqpb.Code_CODE_UNAVAILABLE
		return e
	}
	if !strings.HasPrefix(st.Message(), reset) {
		e.handle(st)
	}
	return e
}

func (e *Error) handle(st *status.Status) {
	f := failure(st)
	if r := f.Refusal(); r != nil {
		e.Answered, e.Code, e.Text = true, r.Code, r.Message
		return
	}
	if cause := f.Unwrap(); cause != nil {
		e.err = errors.Join(cause, e.err)
	}
}

// dialText returns the cause of a failed dial, without Kitex's wrapping.
func dialText(err error) string {
	var de *kerrors.DetailedError
	for errors.As(err, &de) && de.Unwrap() != nil {
		err = de.Unwrap()
	}
	return err.Error()
}
