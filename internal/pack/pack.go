// Package pack is a compact binary encoding of numbers, strings and lists, written field by field.
// It is used for persistent data that is not a protobuf message.
//
// On any input, a Reader never panics, and its allocations are bounded by the input's size.
package pack

import "encoding/binary"

// Uvarint appends an unsigned varint.
func Uvarint[T ~uint8 | ~uint16 | ~uint32 | ~uint64](b []byte, v T) []byte {
	return binary.AppendUvarint(b, uint64(v))
}

// Len appends a list's length to b, as a varint.
func Len(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }

// Bool appends one byte.
func Bool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// Texts appends strings, each prefixed with its length.
func Texts(b []byte, texts ...string) []byte {
	for _, t := range texts {
		b = append(Len(b, len(t)), t...)
	}
	return b
}
