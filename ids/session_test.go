package ids

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

func sessions(t testing.TB, c Counter) *Sessions {
	t.Helper()
	g, err := NewSessions(c, "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	return g
}

func TestSessionIDEncodesTimeWorkerAndConversation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		for worker := range uint32(16) {
			g := sessions(t, c)
			for sequence := range uint32(3) {
				id := must[SessionID](t)(g.Next(t.Context(), 3, 4_000_000))
				if !id.Time().Equal(time.Now()) || id.Worker() != worker || id.Sequence() != sequence || id.ConversationType() != 3 || id.Conversation() != 4_000_000 {
					t.Errorf("%s: %s, worker %d, sequence %d, type %d, conversation %d", id, id.Time(), id.Worker(), id.Sequence(), id.ConversationType(), id.Conversation())
				}
			}
		}
		if _, err := sessions(t, c).Next(t.Context(), 0, 0); !errors.Is(err, ErrUsedUp) {
			t.Errorf("a 17th process: %v", err)
		}
		for _, wrong := range []struct {
			kind         uint8
			conversation uint32
		}{{16, 0}, {0, 1 << 22}} {
			if _, err := sessions(t, c).Next(t.Context(), wrong.kind, wrong.conversation); !errors.Is(err, ErrInvalid) {
				t.Errorf("%+v: %v", wrong, err)
			}
		}
	})
}

// The ID is the published example of RongCloud's message ID format.
func TestPublishedSessionIDRoundTripsThroughTextAndJSON(t *testing.T) {
	const text = "BD8U-FCOJ-LDC5-L789"
	id := must[SessionID](t)(ParseSessionID(text))
	if id.String() != text {
		t.Errorf("%s comes back as %s", text, id)
	}
	if year := id.Time().Year(); year < 2015 || year > 2026 {
		t.Errorf("it is of %s", id.Time())
	}
	var back SessionID
	if j, err := json.Marshal(id); err != nil || string(j) != `"`+text+`"` || json.Unmarshal(j, &back) != nil || back != id {
		t.Errorf("in JSON it is %s, which comes back as %s, %v", j, back, err)
	}
	last := SessionID{0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF}
	if last.Time().Year() != 2109 || last.String() != "VVVV-VVVV-VVVV-VVVV" {
		t.Errorf("the last id is %s, of %s", last, last.Time())
	}
}

func TestParseSessionIDRejectsMalformedText(t *testing.T) {
	for _, text := range []string{"", "XXXX", "BD8UFCOJLDC5L789", "BD8U-FCOJ-LDC5-L78W", "bd8u-fcoj-ldc5-l789", "BD8U-FCOJ-LDC5-L7890", "BD8U_FCOJ-LDC5-L789", "BD8U-FCOJ-LDC5-L7é"} {
		if id, err := ParseSessionID(text); !errors.Is(err, ErrInvalid) || id != (SessionID{}) {
			t.Errorf("%q: %v %v", text, id, err)
		}
	}
}

func TestSessionIDOrderMatchesTextAndTimeOrder(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		any := rapid.Custom(func(t *rapid.T) SessionID {
			return sessionID(moment{
				rapid.Int64Range(0, 1<<42-1).Draw(t, "tick"), rapid.Uint32Range(0, 15).Draw(t, "worker"), rapid.Uint32Range(0, 255).Draw(t, "sequence"),
			}, uint8(rapid.IntRange(0, 15).Draw(t, "type")), rapid.Uint32Range(0, MaxConversation).Draw(t, "conversation"))
		})
		a, b := any.Draw(t, "a"), any.Draw(t, "b")
		if back, err := ParseSessionID(a.String()); err != nil || back != a {
			t.Fatalf("%s comes back as %s, %v", a, back, err)
		}
		if a.Compare(b) != cmp.Compare(a.String(), b.String()) {
			t.Fatalf("%s and %s are in another order than their texts", a, b)
		}
		if c := a.Time().Compare(b.Time()); c != 0 && c != a.Compare(b) {
			t.Fatalf("%s and %s are in another order than their times", a, b)
		}
	})
}

func TestConversationNameHashesRarelyCollide(t *testing.T) {
	var numbers []uint32
	for a := range 100 {
		for b := range 10 {
			n := ConversationOf("si_" + string(rune('a'+b)) + "_" + time.Duration(a).String())
			if n > MaxConversation {
				t.Fatalf("%d is too large", n)
			}
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	if n := len(slices.Compact(numbers)); n < 990 {
		t.Errorf("1000 names have %d numbers", n)
	}
}
