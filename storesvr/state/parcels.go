package state

import (
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

// In a planned handover, the owner packs a section's counters into a parcel, and the stores keep it
// until the next owner has loaded it. They look at none of its keys, whose reservations stay valid.
// The next owner thus continues like a restarted process that finds its arena.
//
//	                OpPack…, OpRelease                       OpFetch…, OpAccept
//	served by A  ──────────────────────►  packed, for B or  ──────────────────────►  served by B
//	     │                                for nobody yet                                  │
//	     │ A is lost                        ▲    │ B is lost, or                          │ B is lost
//	     ▼                                  └────┘ OpDecline: no gap                      ▼
//	    gaps                                                                             gaps
//
// Invariants:
//  1. A section's reservations have one holder: the arena of its owner, or, while it is packed, the
//     parcel. A packed section admits no operation on its keys, and its owner issues nothing until
//     OpAccept is committed. A parcel therefore outlives any number of owners that never accept it.
//  2. The holder has the last number of every reserved key that has issued above its Floor.
//  3. Records keep the epoch in which the chain of handovers began (SectionState.Inherited). If the
//     holder is lost, that epoch becomes unclean, so the gaps cover all owners of the chain.
//  4. The stores release a key of a parcel only while they remove it from the parcel. OpAccept states
//     how many keys the owner has loaded, so it fails for a copy that has such a key.
//  5. A parcel has no key of a range that is frozen for a migration, which waits only for owners.
//
// The fence of batches and epochs rejects every late or repeated operation.

// reservingEpoch returns the epoch that the section's live reservations have in their records.
func (st *SectionState) reservingEpoch() terms.Epoch {
	if st.Inherited != 0 {
		return st.Inherited
	}
	return st.Epoch
}

// onParcel reports whether an operation is one of those with which an owner takes a parcel.
func (k OpKind) onParcel() bool {
	return k == OpFetch || k == OpSpill || k == OpAccept || k == OpDecline
}

func (m *Meta) setParcel(sec terms.Section, parts []string) {
	if len(parts) > 0 {
		if m.Parcels == nil {
			m.Parcels = map[terms.Section][]string{}
		}
		m.Parcels[sec] = parts
		return
	}
	delete(m.Parcels, sec)
	if len(m.Parcels) == 0 {
		m.Parcels = nil // as after a snapshot, so that all replicas hold equal values
	}
}

// pack stores a part. It drops the later ones, which are left from an interrupted attempt.
func (s *State) pack(sec terms.Section, op *Op) Refusal {
	parts := s.Parcels[sec]
	if int(op.Part) > len(parts) || len(op.Packed) > parcel.PartBytesMax {
		return RefusedInvalid
	}
	s.setParcel(sec, slices.Concat(parts[:op.Part], []string{op.Packed}))
	return OK
}

// handOver releases a section whose parcel is complete.
func (s *State) handOver(index uint64, session terms.SessionID, sec terms.Section, op *Op) OpResult {
	if parcel.Keys(s.Parcels[sec]...) != op.Keys {
		return OpResult{Refusal: RefusedInvalid}
	}
	st := &s.Sections[sec]
	st.Inherited, st.Packed = st.reservingEpoch(), true
	for _, id := range slices.Sorted(maps.Keys(s.Out)) {
		if o := s.Out[id]; o.holds() {
			s.unpackRange(index, session, sec, o.Range)
		}
	}
	s.reassign(index, sec, op.Next)
	return OpResult{}
}

// takeParcel applies an operation of a packed section's owner.
func (s *State) takeParcel(index uint64, session terms.SessionID, sec terms.Section, op *Op) OpResult {
	st, parts := &s.Sections[sec], s.Parcels[sec]
	switch {
	case !st.Packed && op.Kind == OpAccept:
		return OpResult{} // This is a retry.
	case !st.Packed:
		return OpResult{Refusal: RefusedInvalid}
	case op.Kind == OpDecline:
		s.reassign(index, sec, 0)
		return OpResult{}
	case len(parts) == 0:
		// Only a backup lacks its parcels, and a restore closes the Set. Even so, never take a missing
		// parcel for an empty one.
		s.forfeit(index, sec)
	case op.Kind == OpAccept && op.Keys != parcel.Keys(parts...) && !s.Bugs.AcceptOutdatedParcel:
		return OpResult{Refusal: RefusedCur}
	case op.Kind == OpAccept:
		st.Packed = false
		s.setParcel(sec, nil)
	case int(op.Part) >= len(parts):
		return OpResult{Refusal: RefusedInvalid}
	case op.Kind == OpFetch:
		return OpResult{Packed: parts[op.Part]}
	default:
		s.unpack(index, session, sec, int(op.Part), func(terms.Key) bool { return true })
	}
	return OpResult{Refusal: st.admit(session, op.Epoch)}
}

// unpackFrozen removes the keys of a range that is about to be frozen from all parcels.
func (s *State) unpackFrozen(index uint64, r sets.Range) {
	for _, sec := range slices.Sorted(maps.Keys(s.Parcels)) {
		s.unpackRange(index, 0, sec, r)
	}
}

func (s *State) unpackRange(index uint64, session terms.SessionID, sec terms.Section, r sets.Range) {
	if s.Bugs.PackFrozenKeys {
		return
	}
	for i := 0; s.Sections[sec].Packed && i < len(s.Parcels[sec]); i++ {
		s.unpack(index, session, sec, i, func(k terms.Key) bool { return r.Contains(k.Space, k.Position()) })
	}
}

// unpack releases the selected keys of one part at their packed values, and removes them from it. If
// the part is damaged or contradicts a record, no counter of the section can be trusted, and all its
// reservations become gaps.
func (s *State) unpack(index uint64, session terms.SessionID, sec terms.Section, part int, selected func(terms.Key) bool) {
	counters, err := parcel.Decode(nil, s.Parcels[sec][part])
	if err != nil {
		s.forfeit(index, sec)
		return
	}
	if !slices.ContainsFunc(counters, func(c parcel.Counter) bool { return selected(c.Key) }) {
		return
	}
	var rest parcel.Builder
	for _, c := range counters {
		if !selected(c.Key) {
			rest.Add(c)
			continue
		}
		release := Op{Epoch: s.Sections[sec].reservingEpoch(), Key: c.Key, Cur: c.Cur}
		if !s.validKey(c.Key) || c.Key.Section(s.Genesis.Sections) != sec || s.releaseKey(session, &release).Refusal == RefusedCur {
			s.forfeit(index, sec)
			return
		}
	}
	// The part stays in its place even if it is empty, because the owner may be fetching the others.
	parts := slices.Clone(s.Parcels[sec])
	parts[part] = ""
	if left := rest.Parts(); left != nil {
		parts[part] = left[0]
	}
	s.setParcel(sec, parts)
}

// forfeit discards a section's parcel, so that its reservations become gaps.
func (s *State) forfeit(index uint64, sec terms.Section) {
	s.Sections[sec].Packed = false
	s.lose(index, sec)
}
