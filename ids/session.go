package ids

import (
	"bytes"
	"context"
	"fmt"
	"hash/fnv"
	"strings"
	"time"
)

// SessionID is a message's id that has its conversation in it, as RongCloud makes
// them: from the highest bits to the lowest 42 of time (milliseconds since 1970), 12
// of spin (4 of a worker number, 8 of a sequence), 4 of the conversation's type and 22
// of the conversation. Bytes and texts are in the order of time.
type SessionID [10]byte

const (
	digits = "0123456789ABCDEFGHIJKLMNOPQRSTUV"
	// MaxConversation is the largest number of a conversation, MaxConversationType of its type.
	MaxConversation     = 1<<22 - 1
	MaxConversationType = 1<<4 - 1
)

func sessionID(m moment, kind uint8, conversation uint32) SessionID {
	// The upper 48 bits are the time and 6 of the spin's; the lower 32 the rest.
	spin := uint64(m.worker<<8 | m.sequence)
	high := uint64(m.tick)<<6 | spin>>6
	low := uint32(spin&0x3F)<<26 | uint32(kind)<<22 | conversation
	return SessionID{
		byte(high >> 40), byte(high >> 32), byte(high >> 24), byte(high >> 16), byte(high >> 8), byte(high),
		byte(low >> 24), byte(low >> 16), byte(low >> 8), byte(low),
	}
}

func (id SessionID) high() uint64 {
	return uint64(id[0])<<40 | uint64(id[1])<<32 | uint64(id[2])<<24 | uint64(id[3])<<16 | uint64(id[4])<<8 | uint64(id[5])
}

func (id SessionID) low() uint32 {
	return uint32(id[6])<<24 | uint32(id[7])<<16 | uint32(id[8])<<8 | uint32(id[9])
}

// Time is when the id was made.
func (id SessionID) Time() time.Time { return time.UnixMilli(int64(id.high() >> 6)).UTC() }

func (id SessionID) spin() uint32 { return uint32(id.high()&0x3F)<<6 | id.low()>>26 }

// Worker is the number that the id's maker had in the id's minute.
func (id SessionID) Worker() uint32 { return id.spin() >> 8 }

// Sequence tells the ids of one worker and millisecond apart.
func (id SessionID) Sequence() uint32 { return id.spin() & 0xFF }

// ConversationType is what the caller gave.
func (id SessionID) ConversationType() uint8 { return uint8(id.low() >> 22 & MaxConversationType) }

// Conversation is what the caller gave.
func (id SessionID) Conversation() uint32 { return id.low() & MaxConversation }

// Compare orders ids by time.
func (id SessionID) Compare(other SessionID) int { return bytes.Compare(id[:], other[:]) }

// String is the id's 16 digits of base 32 in groups of four, like BD8U-FCOJ-LDC5-L789.
func (id SessionID) String() string {
	text := make([]byte, 0, 19)
	for group := range 4 {
		if group > 0 {
			text = append(text, '-')
		}
		// 20 bits, which begin at a byte or in the middle of one.
		at := group * 20
		bits := uint32(id[at/8])<<16 | uint32(id[at/8+1])<<8 | uint32(id[at/8+2])
		bits = bits >> (4 - at%8) & 0xFFFFF
		text = append(text, digits[bits>>15], digits[bits>>10&31], digits[bits>>5&31], digits[bits&31])
	}
	return string(text)
}

// MarshalText gives the text of String, also in JSON.
func (id SessionID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText is ParseSessionID.
func (id *SessionID) UnmarshalText(text []byte) (err error) {
	*id, err = ParseSessionID(string(text))
	return err
}

// ParseSessionID reads what String writes, and nothing else.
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

// ConversationOf makes a conversation's number of its name. Several names share a number:
// it is a hint for people and for routing, and no id's uniqueness rests on it.
func ConversationOf(name string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name)) // never fails
	return (h.Sum32()>>22 ^ h.Sum32()) & MaxConversation
}

// Sessions makes session ids. The format has 16 worker numbers, so that 16 processes
// can make ids of one name in a minute, with 256 a millisecond each. With a SharingCounter,
// as from package counter, up to 472 processes divide those among themselves.
type Sessions struct{ line timeline }

// NewSessions makes a generator. Each start of a process takes one of the minute's 16
// worker numbers, or part of one.
func NewSessions(c Counter, name string) (*Sessions, error) {
	key, err := counterKey(name, "session")
	if err != nil {
		return nil, err
	}
	return &Sessions{timeline{
		clock: newClock(), unit: int64(time.Millisecond),
		ticks: 1 << 42, sequenceBits: 8, lanes: sessionLanes,
		workers: pool{counter: c, key: key, size: 16, part: 1},
		claims:  newClaims(),
	}}, nil
}

// Next makes an id for a message of a conversation.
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

// Close ends what the generator does in the background.
func (s *Sessions) Close() { s.line.claims.close() }
