package ids

import (
	"bytes"
	"context"
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"strings"
	"time"
)

// SessionID is an 80-bit message ID that embeds its conversation, in RongCloud's format. From the
// highest bit to the lowest, it has 42 bits of Unix milliseconds, a 12-bit spin field (4 bits of
// worker number and 8 of sequence), 4 bits of conversation type and 22 bits of conversation number.
// Both the bytes and the text form sort by time.
type SessionID [10]byte

const (
	digits = "0123456789ABCDEFGHIJKLMNOPQRSTUV"
	// MaxConversation and MaxConversationType are the largest conversation number and type.
	MaxConversation     = 1<<22 - 1
	MaxConversationType = 1<<4 - 1
)

func sessionID(m moment, kind uint8, conversation uint32) (id SessionID) {
	spin := uint64(m.worker<<8 | m.sequence)
	binary.BigEndian.PutUint64(id[:], (uint64(m.tick)<<6|spin>>6)<<16)
	binary.BigEndian.PutUint32(id[6:], uint32(spin&0x3F)<<26|uint32(kind)<<22|conversation)
	return id
}

func (id SessionID) high() uint64 { return binary.BigEndian.Uint64(id[:]) >> 16 }

func (id SessionID) low() uint32 { return binary.BigEndian.Uint32(id[6:]) }

// Time returns the time at which the ID was generated.
func (id SessionID) Time() time.Time { return time.UnixMilli(int64(id.high() >> 6)).UTC() }

func (id SessionID) spin() uint32 { return uint32(id.high()&0x3F)<<6 | id.low()>>26 }

// Worker returns the worker number of the process that generated the ID. Worker numbers are
// reassigned every minute.
func (id SessionID) Worker() uint32 { return id.spin() >> 8 }

// Sequence returns the number that distinguishes IDs of the same worker and millisecond.
func (id SessionID) Sequence() uint32 { return id.spin() & 0xFF }

// ConversationType returns the conversation type that was passed to Sessions.Next.
func (id SessionID) ConversationType() uint8 { return uint8(id.low() >> 22 & MaxConversationType) }

// Conversation returns the conversation number that was passed to Sessions.Next.
func (id SessionID) Conversation() uint32 { return id.low() & MaxConversation }

// Compare orders IDs by time.
func (id SessionID) Compare(other SessionID) int { return bytes.Compare(id[:], other[:]) }

// String returns the ID as 16 base-32 digits in groups of four, like BD8U-FCOJ-LDC5-L789.
func (id SessionID) String() string {
	var d [16]byte
	base32.HexEncoding.Encode(d[:], id[:])
	return string(d[:4]) + "-" + string(d[4:8]) + "-" + string(d[8:12]) + "-" + string(d[12:])
}

// MarshalText returns the same text as String, which JSON encoding also uses.
func (id SessionID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText parses text with ParseSessionID.
func (id *SessionID) UnmarshalText(text []byte) (err error) {
	*id, err = ParseSessionID(string(text))
	return err
}

// ParseSessionID parses the output of SessionID.String and rejects any other text.
func ParseSessionID(text string) (SessionID, error) {
	var id SessionID
	bad := func(why string) (SessionID, error) {
		return SessionID{}, fmt.Errorf("%.40q is an %w session id: %s: want one like BD8U-FCOJ-LDC5-L789", text, ErrInvalid, why)
	}
	if len(text) != 19 {
		return bad(fmt.Sprintf("it has %d characters", len(text)))
	}
	bit := 0
	for i := range len(text) {
		if i%5 == 4 {
			if text[i] != '-' {
				return bad(fmt.Sprintf("character %d is not a dash", i+1))
			}
			continue
		}
		digit := strings.IndexByte(digits, text[i])
		if digit < 0 {
			return bad(fmt.Sprintf("character %d is not one of 0–9 and A–V", i+1))
		}
		for b := 4; b >= 0; b-- {
			id[bit/8] |= byte(digit>>b&1) << (7 - bit%8)
			bit++
		}
	}
	return id, nil
}

// ConversationOf hashes a conversation name to a conversation number. Names may collide, so the
// number is only a hint for people and for routing. Uniqueness does not depend on it.
func ConversationOf(name string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // writing to a hash never fails
	return (h.Sum32()>>22 ^ h.Sum32()) & MaxConversation
}

// Sessions generates session IDs, at up to 256 per millisecond in each process. At most 16
// processes per minute can use the same generator name. A SharingCounter, which package counter
// provides, raises that limit to 472 but lowers the rate of most processes.
type Sessions struct{ line timeline }

// NewSessions returns a session ID generator for the given name. Each minute, the generator reserves
// one of the 16 worker numbers, which it may share with other processes.
func NewSessions(c Counter, name string) (*Sessions, error) {
	key, err := counterKey(name, "session")
	if err != nil {
		return nil, err
	}
	return &Sessions{timeline{
		clock: newClock(), unit: int64(time.Millisecond),
		ticks: 1 << 42, sequenceBits: 8, shares: sessionShares,
		workers:      pool{counter: c, key: key, size: 16, perCounter: 1},
		reservations: newReservations(),
	}}, nil
}

// Next returns a new ID for a message of the given conversation.
func (s *Sessions) Next(ctx context.Context, conversationType uint8, conversation uint32) (SessionID, error) {
	if conversationType > MaxConversationType || conversation > MaxConversation {
		return SessionID{}, fmt.Errorf("no session id: conversation %d of type %d is %w: want at most %d and %d",
			conversation, conversationType, ErrInvalid, MaxConversation, MaxConversationType)
	}
	m, err := s.line.next(ctx)
	if err != nil {
		return SessionID{}, fmt.Errorf("no session id: %w", err)
	}
	return sessionID(m, conversationType, conversation), nil
}

// Close stops the generator's background requests.
func (s *Sessions) Close() { s.line.reservations.close() }
