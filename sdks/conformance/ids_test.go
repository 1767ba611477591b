//go:build linux

package conformance

import (
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/node/idkinds"
)

type parsedID struct {
	Kind, ID                             string
	Time                                 time.Time
	Worker, Node, Sequence, Conversation uint32
}

// parseInGo returns what a node reads from an ID.
func (s session) parseInGo(kind, text string) parsedID {
	s.t.Helper()
	k, err := idkinds.Of(kind)
	must(s.t, err)
	id, err := k.Parse(text)
	must(s.t, err)
	parsed := parsedID{kind, text, time.Time{}, id.GetWorker(), id.GetNode(), id.GetSequence(), id.GetConversation()}
	if id.Time != "" {
		must(s.t, parsed.Time.UnmarshalText([]byte(id.Time)))
	}
	return parsed
}

func testIDs(s session) {
	for _, kind := range idkinds.Names() {
		var made []string
		s.ok("new_ids", fields{"kind": kind, "count": 3, "conversation": "会话"}, &made)
		if len(slices.Compact(slices.Clone(made))) != 3 {
			s.t.Fatalf("%s: got %q, want three IDs", kind, made)
		}
		parsed := s.parseInGo(kind, made[0])
		if kind != "segment" && kind != "uuid4" && (time.Since(parsed.Time).Abs() > time.Hour || !slices.IsSorted(made)) {
			s.t.Errorf("%s: %q do not ascend, or are from %v", kind, made, parsed.Time)
		}
		if kind == "session" && parsed.Conversation != ids.ConversationOf("会话") {
			s.t.Errorf("%s has the conversation %d", made[0], parsed.Conversation)
		}
		s.refused(s.call("parse_id", fields{"kind": kind, "value": "no ID"}), "invalid_argument", "")
	}
	for _, name := range []string{"a", "b"} {
		var made []string
		s.ok("new_ids", fields{"kind": "segment", "name": s.name + name}, &made)
		if made[0] != "1" {
			s.t.Errorf("the first segment ID of a new name is %s", made[0])
		}
	}
	s.refused(s.call("new_ids", fields{"kind": "uuid4", "count": 10_001}), "invalid_argument", "10000")
	s.refused(s.call("new_ids", fields{"kind": "other"}), "invalid_argument", "")
}

func testIDFields(s session) {
	for kind, text := range map[string]string{
		"snowflake": "1541815603606036487",
		"segment":   "9007199254740993",
		"timeslot":  "639251136007001400",
		"session":   "BD8U-FCOJ-LDC5-L789",
		"uuid4":     "6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11",
		"uuid7":     "019ad1c2-3b0e-7a3c-9d55-0a9b6f2b7c11",
	} {
		var got parsedID
		s.ok("parse_id", fields{"kind": kind, "value": text}, &got)
		if want := s.parseInGo(kind, text); got != want {
			s.t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
