package im

import (
	"encoding/hex"

	"github.com/seqsvr/seqsvr/client"
)

// ID is a message's UUID. The author's device generates it, and keeps it across retries. It is also
// the request ID for allocating the message's number.
type ID [16]byte

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// Draft is a message without a number.
type Draft struct {
	ID         ID
	Conv       string
	From, Body string
}

// Message is a numbered draft. Store and send all its fields, because a device needs them to detect
// missing messages.
type Message struct {
	Draft
	// Seq is the message's number in the conversation, and Prev is the preceding number.
	Seq, Prev int64
	// Hole is the range of numbers that the server may have skipped just before this message. It is
	// nil except after a failure.
	Hole *client.Hole
	// Stray is set if an earlier attempt to send this message may have wasted a sequence number.
	// The wasted number lies in this range.
	Stray *Span
	// Void marks a number that will never have a message. From and Body are then empty.
	Void bool
}

func (m Message) voided() Message {
	m.Void, m.From, m.Body = true, "", ""
	return m
}

// Span is the numbers From … To, inclusive.
type Span struct{ From, To int64 }

// Len returns the count of numbers in the span.
func (s Span) Len() int64 { return s.To - s.From + 1 }

func (s Span) has(n int64) bool { return s.From <= n && n <= s.To }

// intersect returns the overlap of two spans, which has Len() <= 0 if they are disjoint.
func (s Span) intersect(o Span) Span { return Span{max(s.From, o.From), min(s.To, o.To)} }

// Space is the space that holds the conversations' counters. Every cluster has it by default.
const Space = "conv"

// Key returns the seqsvr key of a conversation's counter.
func Key(conv string) client.Key { return client.Name(Space, conv) }
