package state

import "github.com/seqsvr/seqsvr/internal/terms"

// reserve reserves a range of numbers for a key. The owner may issue numbers up to the returned
// bound once the log entry is durable on a quorum. The caller has checked that the sender owns the
// section in op.Epoch.
//
// A retry is harmless, because the range is measured from the floor and not from the previous
// bound.
func (s *State) reserve(sec terms.Section, op *Op) OpResult {
	switch {
	case op.Step == 0 || op.Step > terms.MaxSeq:
		return OpResult{Refusal: RefusedInvalid}
	case s.Meta.Closed != "" && !s.Bugs.ReserveWhileClosed:
		return OpResult{Refusal: RefusedClosed}
	}
	if refusal := s.admitKey(op.Key); refusal != OK && !s.Bugs.ReserveOutsideRanges {
		return OpResult{Refusal: refusal}
	}
	if s.exact(op.Key) {
		return OpResult{Refusal: RefusedKind}
	}
	old := s.touch(op.Key)
	var rec Record
	var refusal Refusal
	if old.Epoch == op.Epoch {
		rec, refusal = reservedRecord(old, op)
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
	if rec.GapAtFloor {
		res.GapFrom, res.GapTo, res.GapCause = gapEndingAt(s.keys().Gaps(op.Key), rec.Floor)
	}
	return res
}

// acquired returns a key's record after its first reservation in a new epoch, or after a release.
// It decides where the owner continues, and guarantees that no earlier owner has issued a number
// above that point.
//
// If the previous reservation was released, alone or with its section, Floor is the last
// issued number, and the owner continues there without a gap. Otherwise the previous owner was
// lost, and may have issued any number up to Bound. The owner then continues above Bound, and
// acquired records the numbers between as a gap.
//
// A sender that claims to have issued more than that contradicts the record, and is refused.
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
		Floor:      base,
		Bound:      min(base+op.Step, terms.MaxSeq),
		Epoch:      op.Epoch,
		GapAtFloor: rec.GapAtFloor,
	}, OK
}

// reservedRecord returns a key's record after the same AllocSvr reserves more numbers. It never
// lowers the bound, because the owner may be issuing up to it. Op.Cur may be 0, because the reply
// to the first reservation may have been lost.
func reservedRecord(rec Record, op *Op) (Record, Refusal) {
	if op.Cur > rec.Bound {
		return rec, RefusedCur
	}
	if op.Cur > rec.Floor {
		rec.Floor = op.Cur
		rec.GapAtFloor = false
	}
	if rec.Floor >= terms.MaxSeq {
		return rec, RefusedExhausted
	}
	rec.Bound = max(rec.Bound, min(rec.Floor+op.Step, terms.MaxSeq))
	return rec, OK
}

// releaseKey gives back a key's reserved but unissued numbers, so that the counter continues
// without a gap. It is the only operation that lowers Record.Bound, which is safe because the owner
// has closed the key before it reports op.Cur. A report that does not fit the reservation is
// refused, and the bound stays.
func (s *State) releaseKey(session terms.SessionID, op *Op) OpResult {
	if !s.Owns(op.Key) && !s.Bugs.ReserveOutsideRanges {
		return OpResult{Refusal: RefusedRange}
	}
	rec := s.touch(op.Key)
	last := op.Cur
	if onlyGapAbove(s.keys(), op.Key, rec, op.Cur) {
		last = rec.Floor
	}
	switch {
	case rec.Epoch == 0 && last == rec.Floor:
		// This is a retry of an operation that was already applied.
		return OpResult{Floor: rec.Floor, Bound: rec.Bound}
	case rec.Moved && last < rec.Floor:
		// Ignore a delayed retry. The counter has since been increased without this AllocSvr.
		return OpResult{Floor: rec.Floor, Bound: rec.Bound}
	case rec.Epoch != op.Epoch, last < rec.Floor, last > rec.Bound:
		return OpResult{Refusal: RefusedCur, Floor: rec.Floor, Bound: rec.Bound}
	case last != rec.Floor && s.Out.hasReleasedRange(session, op.Key):
		// The owner has already reported its final counters to a migration.
		return OpResult{Refusal: RefusedCur, Floor: rec.Floor, Bound: rec.Bound}
	}
	s.put(op.Key, Record{
		Floor:      last,
		Bound:      last,
		GapAtFloor: rec.GapAtFloor && last == rec.Floor,
	})
	return OpResult{Floor: last, Bound: last}
}

// onlyGapAbove reports whether the stored counter exceeds the AllocSvr's value only because of a
// recorded gap. If so, the AllocSvr has merely missed a reply, and has not lost any data.
func onlyGapAbove(keys Keys, k terms.Key, rec Record, cur terms.Seq) bool {
	if !rec.GapAtFloor || cur >= rec.Floor {
		return false
	}
	from, _, _ := gapEndingAt(keys.Gaps(k), rec.Floor)
	return from <= cur+1
}

// advance increases a key's counter. No AllocSvr other than the sender may hold a reserved range
// for the key.
func (s *State) advance(session terms.SessionID, sec terms.Section, op *Op) OpResult {
	if refusal := s.admitKey(op.Key); refusal != OK && !s.Bugs.ReserveOutsideRanges {
		return OpResult{Refusal: refusal}
	}
	_, exists := s.keys().Get(op.Key)
	return s.advanceAdmitted(session, sec, op, exists)
}

// advanceAdmitted is advance for a key that this Set may change, and that the caller has looked up.
func (s *State) advanceAdmitted(session terms.SessionID, sec terms.Section, op *Op, exists bool) OpResult {
	if op.To > terms.MaxSeq {
		return OpResult{Refusal: RefusedInvalid}
	}
	if op.Issued && !exists && op.Cur == 0 {
		return s.create(op)
	}
	rec := s.touch(op.Key)
	if rec.Epoch == op.Epoch || op.Cur != 0 {
		back := *op
		if op.Cur == 0 {
			back.Cur = rec.Floor
		}
		if res := s.releaseKey(session, &back); res.Refusal != OK {
			return res
		}
		rec, _ = s.record(op.Key)
	}
	now := s.Value(op.Key)
	highEnough := op.To <= now && !s.Bugs.AdvanceLowers
	conditionFails := (op.IfNone && now > 0) || op.IfAbsent
	if highEnough || conditionFails {
		return OpResult{Refusal: RefusedLower, Floor: now, Bound: now, Existed: op.Issued}
	}
	if now > rec.Floor {
		rec = s.declareLost(sec, op.Key, rec)
	}
	if !op.Issued {
		declare(s.keys(), op.Key, Gap{From: now + 1, To: op.To, Cause: CauseAdvance, Epoch: op.Epoch})
	}
	rec.GapAtFloor, rec.Moved = !op.Issued, rec.Moved || op.Issued
	s.put(op.Key, rec.releasedAt(op.To))
	s.grew(op.Key, now, op.To, true)
	res := advanced(now, op.To)
	res.Existed = op.Issued
	return res
}

// Value returns a key's counter value as far as the stores know. If an AllocSvr is serving the key,
// it may have issued higher numbers. If the key's AllocSvr was lost, the value is the end of its
// reserved range. Otherwise it is exactly the last number issued.
func (s *State) Value(k terms.Key) terms.Seq {
	value, _ := s.Lookup(k)
	return value
}

// lost reports whether the key's owner crashed while it had numbers reserved. Any of them
// may have been issued.
func (s *State) lost(sec terms.Section, k terms.Key, rec Record) bool {
	return !s.held(sec, rec.Epoch) && !s.endedClean(sec, rec.Epoch) && !s.Out.vacated(sec, rec.Epoch, k)
}

// endedClean reports whether a past epoch of a section ended in a handover, or has had its gaps
// recorded. If so, the floors from that epoch are final. Epoch 0 is that of a record without a
// reservation.
func (s *State) endedClean(sec terms.Section, e terms.Epoch) bool {
	if s.Bugs.IgnoreCleanMark {
		return e == 0
	}
	return e == 0 || s.Clean(sec, e)
}

// declareLost records the numbers that a crashed owner had reserved as a gap. It returns the record
// with the counter moved past them, which the caller must store.
func (s *State) declareLost(sec terms.Section, k terms.Key, rec Record) Record {
	declare(s.keys(), k, s.lossOf(sec, rec))
	rec.Floor = rec.Bound
	rec.GapAtFloor = true
	return rec
}

func (m *Meta) lossOf(sec terms.Section, rec Record) Gap {
	return Gap{From: rec.Floor + 1, To: rec.Bound, Cause: CauseMachineLoss, Epoch: m.Sections[sec].Epoch}
}

// declare records a gap, which must lie above all others of the key.
func declare(keys Keys, k terms.Key, g Gap) { keys.PutGaps(k, WithGap(keys.Gaps(k), g)) }

// WithGap returns a copy of the list with one gap appended, which must lie above all the others.
func WithGap(old []Gap, g Gap) []Gap {
	gaps := append(make([]Gap, 0, len(old)+1), old...)
	if n := len(gaps); n > 0 && gaps[n-1].To+1 == g.From && gaps[n-1].Cause == g.Cause {
		gaps[n-1].To, gaps[n-1].Epoch = g.To, g.Epoch
	} else {
		gaps = append(gaps, g)
	}
	if len(gaps) > GapsMax {
		gaps[1] = mergeGaps(gaps[0], gaps[1])
		gaps = gaps[1:]
	}
	return gaps
}

// mergeGaps returns one gap that spans the two given gaps. If either was caused by machine loss, so
// is the result.
func mergeGaps(a, b Gap) Gap {
	return Gap{From: a.From, To: b.To, Cause: dominantCause(a.Cause, b.Cause), Epoch: b.Epoch, Merged: true}
}

func dominantCause(a, b Cause) Cause {
	if a == CauseMachineLoss || b == CauseMachineLoss {
		return CauseMachineLoss
	}
	return b
}

// gapEndingAt returns the run of adjacent gaps that ends at the given number, as a single range. It
// returns zeros if no gap ends there.
func gapEndingAt(gaps []Gap, floor terms.Seq) (from, to terms.Seq, cause Cause) {
	for i := len(gaps) - 1; i >= 0; i-- {
		g := gaps[i]
		switch {
		case to == 0 && g.To == floor:
			from, to, cause = g.From, g.To, g.Cause
		case to != 0 && g.To+1 == from && !g.Merged:
			from, cause = g.From, dominantCause(g.Cause, cause)
		default:
			return from, to, cause
		}
	}
	return from, to, cause
}
