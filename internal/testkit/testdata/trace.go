// Package testdata provides a realistic chat trace for tests, and its reader and writer.
//
// The go tool skips directories named testdata, so this package is tested through its users:
// scripts/gen-trace and chaos.
package testdata

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	_ "embed"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"time"
)

//go:embed chat-trace.txt.gz
var chatTrace []byte

// Trace is one day of messages sent by the clients of a chat service.
type Trace struct {
	Seed          uint64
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
	binary.BigEndian.PutUint64(b[:8], t.Seed)
	binary.BigEndian.PutUint64(b[8:], uint64(message))
	sum := sha256.Sum256(b[:])
	copy(id[:], sum[:])
	id[6] = id[6]&0x0f | 0x80
	id[8] = id[8]&0x3f | 0x80
	return id
}

// ChatTrace reads the checked-in trace, which scripts/gen-trace generated.
func ChatTrace() (*Trace, error) {
	text, err := ChatTraceText()
	if err != nil {
		return nil, err
	}
	return ReadTrace(bytes.NewReader(text))
}

// ChatTraceText is the committed trace as text.
func ChatTraceText() ([]byte, error) {
	z, err := gzip.NewReader(bytes.NewReader(chatTrace))
	if err != nil {
		return nil, fmt.Errorf("chat-trace.txt.gz: %w", err)
	}
	text, err := io.ReadAll(z)
	if err != nil {
		return nil, fmt.Errorf("chat-trace.txt.gz: %w", err)
	}
	return text, nil
}

// WriteTrace writes a trace as text:
//
//	seqtrace 1 SEED CONVERSATIONS SENDS
//	c NAME MEMBERS                     a conversation, numbered from 0
//	m MS CONVERSATION SENDER           a new message, MS after the line before it
//	r MS MESSAGE                       a message sent again
func WriteTrace(w io.Writer, t *Trace) error {
	b := bufio.NewWriter(w)
	fmt.Fprintf(b, "seqtrace 1 %d %d %d\n", t.Seed, len(t.Conversations), len(t.Sends))
	for _, c := range t.Conversations {
		fmt.Fprintf(b, "c %s %d\n", c.Name, c.Members)
	}
	last := time.Duration(0)
	for _, s := range t.Sends {
		ms := (s.At - last).Milliseconds()
		if s.Retry {
			fmt.Fprintf(b, "r %d %d\n", ms, s.Message)
		} else {
			fmt.Fprintf(b, "m %d %d %d\n", ms, s.Conversation, s.Sender)
		}
		last += time.Duration(ms) * time.Millisecond
	}
	return b.Flush()
}

// ReadTrace parses the format that WriteTrace writes. Errors include the line number.
func ReadTrace(r io.Reader) (*Trace, error) {
	t := &Trace{}
	sc := bufio.NewScanner(r)
	var conversations, sends int
	at, line := time.Duration(0), 0
	var first []Send
	bad := func(why string) error { return fmt.Errorf("trace, line %d: %s", line, why) }
	for sc.Scan() {
		line++
		text := sc.Text()
		var ms int64
		var s Send
		var err error
		switch {
		case line == 1:
			if _, err := fmt.Sscanf(text, "seqtrace 1 %d %d %d", &t.Seed, &conversations, &sends); err != nil {
				return nil, bad("not a trace of version 1")
			}
			continue
		case strings.HasPrefix(text, "c "):
			var c Conversation
			if _, err := fmt.Sscanf(text, "c %s %d", &c.Name, &c.Members); err != nil || c.Members < 1 {
				return nil, bad("not a conversation")
			}
			t.Conversations = append(t.Conversations, c)
			continue
		case strings.HasPrefix(text, "m "):
			_, err = fmt.Sscanf(text, "m %d %d %d", &ms, &s.Conversation, &s.Sender)
			if err == nil && (s.Conversation < 0 || s.Conversation >= len(t.Conversations) ||
				s.Sender < 0 || s.Sender >= t.Conversations[s.Conversation].Members) {
				return nil, bad("no such conversation, or no such member")
			}
		case strings.HasPrefix(text, "r "):
			_, err = fmt.Sscanf(text, "r %d %d", &ms, &s.Message)
			if err == nil && (s.Message < 0 || s.Message >= len(first)) {
				return nil, bad("a retry of a message that was not sent yet")
			}
			s.Retry = true
		default:
			err = io.ErrUnexpectedEOF
		}
		if err != nil || ms < 0 {
			return nil, bad("neither a conversation, a message nor a retry")
		}
		at += time.Duration(ms) * time.Millisecond
		s.At = at
		if s.Retry {
			s.Conversation, s.Sender = first[s.Message].Conversation, first[s.Message].Sender
		} else {
			s.Message = len(first)
			first = append(first, s)
			t.Conversations[s.Conversation].Messages++
		}
		t.Sends = append(t.Sends, s)
	}
	if err := sc.Err(); err != nil {
		return nil, bad(err.Error())
	}
	if line == 0 || len(t.Conversations) != conversations || len(t.Sends) != sends {
		return nil, bad("the trace is cut")
	}
	t.Messages = len(first)
	return t, nil
}
