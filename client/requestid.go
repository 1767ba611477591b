package client

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// MaxRequestIDLength is the longest text, in bytes, that ParseRequestID accepts.
const MaxRequestIDLength = 255

// requestIDNamespace is the UUID 5e951d00-7a3c-4b6e-9f12-c84d0b7e2a65. It must never change.
const requestIDNamespace = "\x5e\x95\x1d\x00\x7a\x3c\x4b\x6e\x9f\x12\xc8\x4d\x0b\x7e\x2a\x65"

const hyphenatedUUID = `[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`

var uuidText = regexp.MustCompile(`^(?:(?i:urn:uuid:)?(` + hyphenatedUUID + `)|\{(` + hyphenatedUUID + `)\})$`)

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
	if id == [16]byte{} {
		return id, errors.New("the request ID is the nil UUID: use the ID of the message")
	}
	return id, nil
}

func parseUUID(text string) (id [16]byte, ok bool) {
	// The usual forms avoid the regexp, which costs a microsecond for each key of an HTTP request.
	if len(text) == 32 {
		_, err := hex.Decode(id[:], []byte(text))
		return id, err == nil
	}
	if len(text) == 36 && text[8] == '-' && text[13] == '-' && text[18] == '-' && text[23] == '-' {
		_, err := hex.Decode(id[:], []byte(text[:8]+text[9:13]+text[14:18]+text[19:23]+text[24:]))
		return id, err == nil
	}
	m := uuidText.FindStringSubmatch(text)
	if m == nil {
		return id, false
	}
	_, _ = hex.Decode(id[:], []byte(strings.ReplaceAll(m[1]+m[2], "-", ""))) // the regexp has validated the digits
	return id, true
}

// WithRequestIDText is like WithRequestID for a text identifier. The call fails with
// ErrInvalidArgument if ParseRequestID rejects the text.
func WithRequestIDText(text string) CallOption {
	id, err := ParseRequestID(text)
	return func(o *callOptions) { o.requestID, o.hasRequestID, o.badRequestID = id, true, err }
}
