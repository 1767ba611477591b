package status

import (
	"errors"
	"fmt"
	"strings"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Malformedf returns the error for an invalid message. No part of such a message is applied.
func Malformedf(field, format string, args ...any) error {
	return Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "malformed message: %s: %s", field, fmt.Sprintf(format, args...))
}

const textBytesMax = 512

// CheckTexts rejects strings that are longer than textBytesMax.
func CheckTexts(field string, all ...string) error {
	for _, s := range all {
		if len(s) > textBytesMax {
			return Malformedf(field, "%d bytes of text, at most %d are read", len(s), textBytesMax)
		}
	}
	return nil
}

// NotSent wraps a transport error for a request that was certainly not executed: the dial failed,
// or the peer reported that it did not accept the request.
type NotSent struct{ Err error }

func (e *NotSent) Error() string       { return "not sent: " + e.Err.Error() }
func (e *NotSent) Unwrap() error       { return e.Err }
func (e *NotSent) SeqCode() seqpb.Code { return seqpb.Code_CODE_UNAVAILABLE }

// CodeOf returns the code of an error, or CODE_UNKNOWN_RESULT if the error has none.
func CodeOf(err error) seqpb.Code {
	var coded interface {
		error
		SeqCode() seqpb.Code
	}
	if errors.As(err, &coded) {
		return coded.SeqCode()
	}
	return seqpb.Code_CODE_UNKNOWN_RESULT
}

// CodeText returns the human-readable form of a code, such as "not owner" for CODE_NOT_OWNER.
func CodeText(c seqpb.Code) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(c.String(), "CODE_"), "_", " "))
}
