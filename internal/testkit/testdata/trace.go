// Package testdata provides a realistic chat trace for tests.
//
// The go tool skips directories named testdata, so this package is tested in chaos.
package testdata

import (
	"crypto/sha256"
	"encoding/binary"
	"time"
)

// Trace is one day of messages sent by the clients of a chat service.
type Trace struct {
	Conversations []Conversation
	// Messages is the number of distinct messages.
	Messages int
	// Sends is in chronological order. A message may be sent more than once.
	Sends []Send
}

// Conversation describes one conversation of a trace.
type Conversation struct {
	Name    string
	Members int
	// Messages is the number of distinct messages in the conversation.
	Messages int
}

// Send is one attempt to send a message.
type Send struct {
	At time.Duration
	// Message is the message's index, counted from 0 in order of first send.
	Message int
	// Conversation indexes Trace.Conversations. Sender is a member of that conversation.
	Conversation, Sender int
	// Retry is set if the message was sent before, and its client did not get the reply in time.
	Retry bool
}

// RequestID is the UUID (version 8) that the client gave the message.
func (t *Trace) RequestID(message int) (id [16]byte) {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], seed)
	binary.BigEndian.PutUint64(b[8:], uint64(message))
	sum := sha256.Sum256(b[:])
	copy(id[:], sum[:])
	id[6] = id[6]&0x0f | 0x80
	id[8] = id[8]&0x3f | 0x80
	return id
}
