package status

import (
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	spacesMax  = 1024
	maxSpaceID = 1<<16 - 1
)

// Spaces converts spaces to their protocol messages.
func Spaces(spaces []terms.Space) []*seqpb.Space {
	if len(spaces) == 0 {
		return nil
	}
	out := make([]*seqpb.Space, 0, len(spaces))
	for _, s := range spaces {
		out = append(out, &seqpb.Space{
			Id: uint32(s.ID), Name: s.Name, Kind: s.Kind.String(), MaxUid: s.MaxUID, Unhashed: s.Unhashed,
			Exact: s.Exact, SwitchedMs: s.SwitchedMS, MaxJump: uint64(s.MaxJump), Revision: s.Revision,
			WorkersFrom: s.Workers.From, WorkersTo: s.Workers.To, Dropped: s.Dropped,
		})
	}
	return out
}

// ParseSpaces converts and validates a list of spaces. Their names and IDs must be unique.
func ParseSpaces(pb []*seqpb.Space) ([]terms.Space, error) {
	if len(pb) > spacesMax {
		return nil, Malformedf("spaces", "%d, at most %d are read", len(pb), spacesMax)
	}
	var out []terms.Space
	names, numbers := make(map[string]bool, len(pb)), make(map[uint32]bool, len(pb))
	for _, s := range pb {
		if s == nil || s.Id == 0 || s.Id > maxSpaceID || s.Name == "" || len(s.Name) > textBytesMax {
			return nil, Malformedf("spaces", "each space needs an ID in [1, %d] and a name of at most %d bytes", maxSpaceID, textBytesMax)
		}
		if names[s.Name] || numbers[s.Id] {
			return nil, Malformedf("spaces", "%q (%d) is listed twice", s.Name, s.Id)
		}
		names[s.Name], numbers[s.Id] = true, true
		kind, err := terms.ParseKind(s.Kind)
		if err != nil {
			return nil, Malformedf("spaces", "%q: %v", s.Name, err)
		}
		out = append(out, terms.Space{
			ID: terms.SpaceID(s.Id), Name: s.Name, Kind: kind, MaxUID: s.MaxUid, Unhashed: s.Unhashed,
			Exact: s.Exact, SwitchedMS: s.SwitchedMs, MaxJump: terms.Seq(s.MaxJump), Revision: s.Revision,
			Workers: terms.Workers{From: s.WorkersFrom, To: s.WorkersTo}, Dropped: s.Dropped,
		})
	}
	return out, nil
}

// DroppedSpace returns the error for a call on a dropped space. Every released SDK treats its code as final.
func DroppedSpace(name string) *Failure {
	return Refusef(seqpb.Code_CODE_INVALID_ARGUMENT,
		"space %q was dropped, and its name cannot be used again: use another space", name)
}

// IsDroppedSpace reports whether err is DroppedSpace(name), which may have come from another node. It matches
// the message, because the error has no code of its own.
func IsDroppedSpace(err error, name string) bool {
	return err != nil && strings.Contains(err.Error(), DroppedSpace(name).Message)
}
