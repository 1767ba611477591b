package client

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"strings"
	"uuid"
)

// MaxRequestIDLength is the longest text, in bytes, that ParseRequestID accepts.
const MaxRequestIDLength = 255

// requestIDNamespace is the UUID 5e951d00-7a3c-4b6e-9f12-c84d0b7e2a65. It must never change.
const requestIDNamespace = "\x5e\x95\x1d\x00\x7a\x3c\x4b\x6e\x9f\x12\xc8\x4d\x0b\x7e\x2a\x65"

// ParseRequestID converts an application's own identifier, such as a ULID or an order number, to a
// request ID. The HTTP API and seqctl use the same conversion. A UUID is used unchanged. Any other
// text becomes its version 5 UUID in the namespace 5e951d00-7a3c-4b6e-9f12-c84d0b7e2a65. Empty
// text, text longer than MaxRequestIDLength and the nil UUID are errors.
func ParseRequestID(text string) ([16]byte, error) {
	if text == "" || len(text) > MaxRequestIDLength {
		return [16]byte{}, fmt.Errorf("the request ID has %d bytes: want 1 to %d", len(text), MaxRequestIDLength)
	}
	id, isUUID := parseUUID(text)
	if !isUUID {
		sum := sha1.Sum([]byte(requestIDNamespace + text))
		copy(id[:], sum[:])
		id[6], id[8] = id[6]&0x0f|0x50, id[8]&0x3f|0x80 // set the UUID version and variant bits
		return id, nil
	}
	if id == uuid.Nil() {
		return id, errors.New("the request ID is the nil UUID: use the ID of the message")
	}
	return id, nil
}

// parseUUID is like uuid.Parse, but accepts the prefix of a URN in any case.
func parseUUID(text string) (uuid.UUID, bool) {
	const urn = "urn:uuid:"
	if len(text) == len(urn)+36 && strings.EqualFold(text[:len(urn)], urn) {
		text = text[len(urn):]
	}
	id, err := uuid.Parse(text)
	return id, err == nil
}

// WithRequestIDText is like WithRequestID for a text identifier. The call fails with
// ErrInvalidArgument if ParseRequestID rejects the text.
func WithRequestIDText(text string) CallOption {
	id, err := ParseRequestID(text)
	return func(o *callOptions) { o.requestID, o.hasRequestID, o.badRequestID = id, true, err }
}
