package state

import "github.com/seqsvr/seqsvr/internal/terms"

// extend acquires a key or raises its bound. The bound in the reply is what the
// owner may issue up to, and only once this is durable on a quorum.
func (s *State) extend(sec terms.Section, op *Op) OpResult {
	switch {
	case op.Step == 0 || op.Step > terms.MaxSeq:
		return OpResult{Refusal: RefusedInvalid}
	case s.Meta.Closed != "" && !s.Bugs.ExtendWhileClosed:
		return OpResult{Refusal: RefusedClosed}
	}
	if refusal := s.admitKey(op.Key); refusal != OK && !s.Bugs.ExtendOutsideRanges {
		return OpResult{Refusal: refusal}
	}
	if s.exact(op.Key) {
		return OpResult{Refusal: RefusedKind}
	}
	old := s.touch(op.Key)
	var rec Record
	var refusal Refusal
	if old.Epoch == op.Epoch {
		rec, refusal = raised(old, op)
	} else {
		rec, refusal = s.acquired(sec, old, op)
	}
	if refusal != OK {
		return OpResult{Refusal: refusal, Floor: old.Floor, Bound: old.Bound}
	}
	if rec != old {
		s.put(op.Key, rec)
		s.grew(op.Key, old.Bound, rec.Bound, false)
	}
	res := OpResult{Floor: rec.Floor, Bound: rec.Bound}
	if rec.HoleAtFloor {
		res.HoleFrom, res.HoleTo, res.HoleCause = holeAt(s.Keys.Gaps(op.Key), rec.Floor)
	}
	return res
}

// acquired is the record after the first touch of the key in this epoch.
func (s *State) acquired(sec terms.Section, rec Record, op *Op) (Record, Refusal) {
	clean := s.endedClean(sec, rec.Epoch)
	base := rec.Bound
	if clean {
		base = rec.Floor
	}
	switch {
	case op.Cur > base:
		return rec, RefusedCur
	case base >= terms.MaxSeq:
		return rec, RefusedExhausted
	}
	if base > rec.Floor {
		rec = s.declareLost(sec, op.Key, rec)
	}
	return Record{
		Floor:       base,
		Bound:       min(base+op.Step, terms.MaxSeq),
		Epoch:       op.Epoch,
		HoleAtFloor: rec.HoleAtFloor,
	}, OK
}

// raised is the record after a later extend in the same epoch. Cur 0 is an
// owner that lost the reply to its first touch.
func raised(rec Record, op *Op) (Record, Refusal) {
	if op.Cur > rec.Bound {
		return rec, RefusedCur
	}
	if op.Cur > rec.Floor {
		rec.Floor = op.Cur
		rec.HoleAtFloor = false
	}
	if rec.Floor >= terms.MaxSeq {
		return rec, RefusedExhausted
	}
	rec.Bound = max(rec.Bound, min(rec.Floor+op.Step, terms.MaxSeq))
	return rec, OK
}

// handBack ends the epoch's hold of one key at exactly the last number issued.
// It is the only op that lowers a bound.
func (s *State) handBack(session terms.SessionID, op *Op) OpResult {
	if !s.Owns(op.Key) && !s.Bugs.ExtendOutsideRanges {
		return OpResult{Refusal: RefusedRange}
	}
	rec := s.touch(op.Key)
	last := op.Cur
	if beforeHole(s.Keys, op.Key, rec, op.Cur) {
		last = rec.Floor
	}
	switch {
	case rec.Epoch == 0 && last == rec.Floor:
		// A retry: it was handed back already.
		return OpResult{Floor: rec.Floor, Bound: rec.Bound}
	case rec.Moved && last < rec.Floor:
		// A retry too: the range has been away since.
		return OpResult{Floor: rec.Floor, Bound: rec.Bound}
	case rec.Epoch != op.Epoch || last < rec.Floor || last > rec.Bound || last != rec.Floor && s.Out.saidAll(session, op.Key):
		return OpResult{Refusal: RefusedCur, Floor: rec.Floor, Bound: rec.Bound}
	}
	s.put(op.Key, Record{
		Floor:       last,
		Bound:       last,
		HoleAtFloor: rec.HoleAtFloor && last == rec.Floor,
	})
	return OpResult{Floor: last, Bound: last}
}

// beforeHole: between cur and the floor there is only the hole that ends at the
// floor, so an owner at cur has issued all that there is. It has not heard of
// the hole yet: its return was applied and the key advanced, say, and it lost
// the replies. Any other cur below the floor is an owner that forgot what it issued.
func beforeHole(keys Keys, k terms.Key, rec Record, cur terms.Seq) bool {
	if !rec.HoleAtFloor || cur >= rec.Floor {
		return false
	}
	from, _, _ := holeAt(keys.Gaps(k), rec.Floor)
	return from <= cur+1
}

// advance raises a key that the sender holds, or that nobody does.
func (s *State) advance(session terms.SessionID, sec terms.Section, op *Op) OpResult {
	if op.To > terms.MaxSeq {
		return OpResult{Refusal: RefusedInvalid}
	}
	if refusal := s.admitKey(op.Key); refusal != OK && !s.Bugs.ExtendOutsideRanges {
		return OpResult{Refusal: refusal}
	}
	if _, exists := s.Keys.Get(op.Key); op.Issued && !exists && op.Cur == 0 {
		return s.create(op)
	}
	rec := s.touch(op.Key)
	if rec.Epoch == op.Epoch || op.Cur != 0 {
		back := *op
		if op.Cur == 0 {
			back.Cur = rec.Floor // it lost the reply to its first touch, and has issued nothing
		}
		if res := s.handBack(session, &back); res.Refusal != OK {
			return res
		}
		rec, _ = s.record(op.Key)
	}
	now := s.Value(op.Key)
	if op.To <= now && !s.Bugs.AdvanceLowers || op.IfNone && now > 0 || op.IfAbsent {
		return OpResult{Refusal: RefusedLower, Floor: now, Bound: now, Existed: op.Issued}
	}
	if now > rec.Floor {
		rec = s.declareLost(sec, op.Key, rec)
	}
	if !op.Issued {
		declare(s.Keys, op.Key, Gap{From: now + 1, To: op.To, Cause: CauseAdvance, Epoch: op.Epoch})
	}
	rec.HoleAtFloor, rec.Moved = !op.Issued, rec.Moved || op.Issued
	s.put(op.Key, rec.releasedAt(op.To))
	s.grew(op.Key, now, op.To, true)
	res := advanced(now, op.To)
	res.Existed = op.Issued
	return res
}

// Value is the highest number that may have been issued for a key, as far as
// the durable tier knows: the last number issued, unless an owner holds the
// key now (it knows better) or died holding it.
func (s *State) Value(k terms.Key) terms.Seq {
	value, _ := s.Lookup(k)
	return value
}

// lost: the record's epoch ended without a hand-back of the key, so what it may
// have issued, up to Bound, is lost.
func (s *State) lost(sec terms.Section, k terms.Key, rec Record) bool {
	return !s.held(sec, rec.Epoch) && !s.endedClean(sec, rec.Epoch) && !s.Out.vacated(sec, rec.Epoch, k)
}

// endedClean says whether a record of epoch e, which is not the epoch of an
// owner at work, stands at its floor.
func (s *State) endedClean(sec terms.Section, e terms.Epoch) bool {
	if s.Bugs.IgnoreCleanMark {
		return e == 0
	}
	return e == 0 || s.Clean(sec, e)
}

// declareLost puts what a lost owner may have issued, (Floor, Bound], into the
// ledger and answers the record with nothing at risk. The caller stores it.
func (s *State) declareLost(sec terms.Section, k terms.Key, rec Record) Record {
	declare(s.Keys, k, s.lossOf(sec, rec))
	rec.Floor = rec.Bound
	rec.HoleAtFloor = true
	return rec
}

// lossOf is the hole that a lost epoch leaves.
func (m *Meta) lossOf(sec terms.Section, rec Record) Gap {
	return Gap{From: rec.Floor + 1, To: rec.Bound, Cause: CauseMachineLoss, Epoch: m.Sections[sec].Epoch}
}

func declare(keys Keys, k terms.Key, g Gap) { keys.PutGaps(k, withGap(keys.Gaps(k), g)) }

// withGap is a ledger and one more hole, above all others.
func withGap(old []Gap, g Gap) []Gap {
	gaps := append(make([]Gap, 0, len(old)+1), old...)
	if n := len(gaps); n > 0 && gaps[n-1].To+1 == g.From && gaps[n-1].Cause == g.Cause {
		gaps[n-1].To, gaps[n-1].Epoch = g.To, g.Epoch
	} else {
		gaps = append(gaps, g)
	}
	if len(gaps) > GapsMax {
		gaps[1] = joined(gaps[0], gaps[1])
		gaps = gaps[1:]
	}
	return gaps
}

// joined covers two holes; of two causes it keeps the one that promises less.
func joined(a, b Gap) Gap {
	return Gap{From: a.From, To: b.To, Cause: graver(a.Cause, b.Cause), Epoch: b.Epoch, Merged: true}
}

func graver(a, b Cause) Cause {
	if a == CauseMachineLoss || b == CauseMachineLoss {
		return CauseMachineLoss
	}
	return b
}

// holeAt finds the hole that ends at floor: the newest one, with those before
// it that it touches. Between holes that touch nothing is known to have been
// issued, so a client may have been told of none of them.
func holeAt(gaps []Gap, floor terms.Seq) (from, to terms.Seq, cause Cause) {
	for i := len(gaps) - 1; i >= 0; i-- {
		g := gaps[i]
		switch {
		case to == 0 && g.To == floor:
			from, to, cause = g.From, g.To, g.Cause
		case to != 0 && g.To+1 == from && !g.Merged:
			from, cause = g.From, graver(g.Cause, cause)
		default:
			return from, to, cause
		}
	}
	return from, to, cause
}
