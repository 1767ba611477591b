package state

import (
	"maps"
	"math"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

// In an exact space, the stores issue each number themselves (OpAlloc). In an ordinary space,
// AllocSvrs reserve ranges of numbers (OpReserve).
//
// Switching a space needs no coordination between nodes, because each kind of space rejects the
// other's operation. OpAlloc also fails for a key until its AllocSvr has released any reserved
// range. allocsvr/issue/switch.go has the AllocSvr's side.

type (
	// SetExact makes a space exact or ordinary. Only the directory Set accepts the command.
	SetExact struct {
		Space string
		Exact bool
		NowMS int64
	}
	// FinishSwitch records that this Set has finished switching a space to exact: no key in it
	// has reserved numbers left.
	FinishSwitch struct {
		Space      terms.SpaceID
		SwitchedMS int64
	}
)

func (c SetExact) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error { return d.SetExact(c.Space, c.Exact, c.NowMS, s.Spaces()) })
}

func (c FinishSwitch) apply(s *State, _ uint64, _ *Reply) Refusal {
	finished := map[terms.SpaceID]int64{}
	maps.Copy(finished, s.Switched)
	finished[c.Space] = max(finished[c.Space], c.SwitchedMS)
	s.Switched = finished
	return OK
}

// Switching reports whether a space is still switching to exact, so that some keys in this Set may
// have reserved numbers left.
func (m *Meta) Switching(sp terms.Space) bool { return sp.Exact && m.Switched[sp.ID] < sp.SwitchedMS }

func allocates(b Batch) bool {
	for i := range b.Ops { // by index, because an Op is large
		if b.Ops[i].Kind == OpAlloc {
			return true
		}
	}
	return false
}

func (m *Meta) exact(k terms.Key) bool {
	spaces := m.Spaces()
	for i := range spaces {
		if spaces[i].ID == k.Space {
			return spaces[i].Exact
		}
	}
	return false
}

func (s *State) reportChange(k terms.Key, rec Record) {
	if s.OnExactChange != nil && s.exact(k) {
		s.OnExactChange(k, rec.Floor)
	}
}

// Reserved reports whether the owner or the parcel of the key's section has a reserved range for the
// key, and so may have issued numbers that the record does not show.
func (m *Meta) Reserved(k terms.Key, rec Record) bool {
	rec, _ = m.granted(k, rec)
	return rec.Epoch != 0 && m.held(k.Section(m.Genesis.Sections), rec.Epoch)
}

// admitExact returns a key's record, and whether it is stored, if the stores may issue its numbers
// directly. This Set must serve the key, its space must be exact, and no AllocSvr may hold a
// reservation for it: that AllocSvr could issue the same numbers from memory.
func (s *State) admitExact(k terms.Key) (rec Record, exists bool, _ Refusal) {
	if refusal := s.admitKey(k); refusal != OK {
		return Record{}, false, refusal
	}
	if !s.exact(k) {
		return Record{}, false, RefusedKind
	}
	rec, exists = s.keys().Get(k)
	rec, _ = s.withMargin(k, rec, exists)
	if s.Reserved(k, rec) {
		return rec, exists, RefusedHeld
	}
	return rec, exists, OK
}

// alloc issues numbers in an exact space. The counter and the request ID change in one log entry,
// so every leader that knows the numbers also knows the ID.
//
// It looks the ID up before any other check, so a retry gets the original result even if the key
// has since migrated, or its space has become ordinary. A rejection for such a reason thus tells
// the sender that no earlier attempt succeeded, unless that attempt's ID has been dropped. For a
// generated ID that counts up, the rejection is then RefusedEvicted.
//
// The numbers follow the last one directly, unless an owner was lost with a reservation from the
// time when the space was ordinary. That reservation becomes a gap, as in acquired.
func (s *State) alloc(sec terms.Section, op *Op) OpResult {
	if op.Step == 0 || op.Step > math.MaxUint32 {
		return OpResult{Refusal: RefusedInvalid}
	}
	request := requestlog.RequestOf(op.Key, op.ID)
	log := s.logOf(op)
	if earlier := s.findRequest(log, request); earlier != nil {
		return s.replay(op, earlier)
	}
	if s.mayHaveEvicted(&op.ID, request) && !s.Bugs.ForgetEvictions {
		return OpResult{Refusal: RefusedEvicted}
	}
	if s.Closed != "" {
		return OpResult{Refusal: RefusedClosed}
	}
	rec, _, refusal := s.admitExact(op.Key)
	if refusal != OK {
		return OpResult{Refusal: refusal}
	}
	if s.Untouched != 0 {
		rec = s.touch(op.Key)
	}
	lost := rec.Bound > rec.Floor && s.lost(sec, op.Key, rec)
	last := rec.Floor
	if lost {
		last = rec.Bound
	}
	if terms.MaxSeq-last < op.Step {
		return OpResult{Refusal: RefusedExhausted}
	}
	if lost {
		rec = s.declareLost(sec, op.Key, rec)
	}
	res := OpResult{Floor: last, Bound: last + op.Step}
	if rec.GapAtFloor {
		res.GapFrom, res.GapTo, res.GapCause = gapEndingAt(s.keys().Gaps(op.Key), last)
	}
	// Set Moved so that a delayed report of a lower counter from an AllocSvr is ignored.
	rec.GapAtFloor, rec.Moved = false, true
	s.put(op.Key, rec.releasedAt(res.Bound))
	s.grew(op.Key, last, res.Bound, false)
	entry := request.Answered(last+1, uint32(op.Step))
	entry.Counted = s.marksEvicted() && terms.Counted(&op.ID)
	s.markEvicted(log, log.Add(entry))
	return res
}

// replay returns the result of an earlier request again, with the gap that preceded it, and changes
// nothing. A different count is refused, because the caller would take numbers that belong to
// others.
func (s *State) replay(op *Op, e *requestlog.Entry) OpResult {
	res := OpResult{Floor: e.First - 1, Bound: e.First - 1 + terms.Seq(e.Count)}
	if terms.Seq(e.Count) != op.Step {
		res.Refusal = RefusedCount
		return res
	}
	gaps := s.keys().Gaps(op.Key)
	for len(gaps) > 0 && gaps[len(gaps)-1].To > res.Floor {
		gaps = gaps[:len(gaps)-1]
	}
	res.GapFrom, res.GapTo, res.GapCause = gapEndingAt(gaps, res.Floor)
	res.Replayed = true
	return res
}

// advanceExact advances a key without an owner. That is safe under the same conditions as alloc.
func (s *State) advanceExact(session terms.SessionID, sec terms.Section, op *Op) OpResult {
	_, exists, refusal := s.admitExact(op.Key)
	if refusal != OK {
		return OpResult{Refusal: refusal}
	}
	ownerless := Op{Key: op.Key, To: op.To, IfNone: op.IfNone, Issued: op.Issued, IfAbsent: op.IfAbsent}
	return s.advanceAdmitted(session, sec, &ownerless, exists)
}
