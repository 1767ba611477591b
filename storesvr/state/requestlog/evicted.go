package requestlog

import (
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// countBits is the number of low bits in which the IDs of one run differ.
	countBits = 16
	// A mark is kept for at least marksKept, unless marksMax other runs are marked first.
	marksKept = time.Hour
	marksMax  = 1 << 15
)

// Evicted tells a generated ID that a Log may have dropped from one that it never had. Only the
// second kind may get numbers.
//
// A client's IDs count up (see terms.Counted), so one mark stands for all that were dropped of a run:
// the highest. This needs no clock of the client, and also stops a first attempt that arrives long
// after its retry. A mark covers an ID that was never used only if the client has sent a later one,
// and the Log has dropped that already, or if another client has the same run (see terms.Salted).
//
// Like Log, it is replicated state. IDs are given by their last 8 bytes.
type Evicted struct {
	// Recent and Older hold at most one mark for each run, in ascending order. New marks go to
	// Recent, which replaces Older when it is full or has collected marks for marksKept.
	Recent, Older []uint64
	// BegunMS is the Log's age at which Recent began.
	BegunMS int64
}

// Clone returns an independent copy.
func (v *Evicted) Clone() Evicted {
	return Evicted{slices.Clone(v.Recent), slices.Clone(v.Older), v.BegunMS}
}

// Marks returns all marks, for AppendMarks or Merge.
func (v *Evicted) Marks() []uint64 { return slices.Concat(v.Older, v.Recent) }

// Covers reports whether the request's ID, which must be counted, may have been dropped.
func (v *Evicted) Covers(r Request) bool { return v.covers(r.ID[1]) }

func (v *Evicted) covers(id uint64) bool {
	for _, marks := range [...][]uint64{v.Recent, v.Older} {
		if i, found := findRun(marks, id); found && id <= marks[i] {
			return true
		}
	}
	return false
}

// findRun returns the position that the mark of an ID's run has, or would have.
func findRun(marks []uint64, id uint64) (i int, found bool) {
	i, _ = slices.BinarySearch(marks, id>>countBits<<countBits)
	return i, i < len(marks) && marks[i]>>countBits == id>>countBits
}

// Add marks the counted IDs of chunks that the Log has dropped at the given age.
func (v *Evicted) Add(dropped []Chunk, ageMS int64) {
	for _, c := range dropped {
		for i := range c.Entries {
			if e := &c.Entries[i]; e.Counted {
				v.mark(e.ID[1], ageMS)
			}
		}
	}
}

// CoversSalted is Covers for a salted ID.
func (v *Evicted) CoversSalted(r Request) bool { return v.covers(r.ID[1] &^ terms.SaltBits) }

// AddSalted is Add for the salted IDs among generated ones. They need no flag in their entries: the
// other IDs that are not counted are standard UUIDs, in which the top bit is set.
func (v *Evicted) AddSalted(dropped []Chunk, ageMS int64) {
	for _, c := range dropped {
		for i := range c.Entries {
			if e := &c.Entries[i]; !e.Counted && e.ID[1]>>63 == 0 {
				v.mark(e.ID[1]&^terms.SaltBits, ageMS)
			}
		}
	}
}

// Merge adds the marks of another Set.
func (v *Evicted) Merge(marks []uint64, ageMS int64) {
	for _, id := range marks {
		if !v.covers(id) {
			v.mark(id, ageMS)
		}
	}
}

func (v *Evicted) mark(id uint64, ageMS int64) {
	i, found := findRun(v.Recent, id)
	switch {
	case found:
		v.Recent[i] = max(v.Recent[i], id)
	case len(v.Recent) >= marksMax || v.outdated(ageMS):
		v.Recent, v.Older, v.BegunMS = []uint64{id}, v.Recent, ageMS
	default:
		v.Recent = slices.Insert(v.Recent, i, id)
	}
}

// outdated reports whether Recent has collected marks for long enough. The age is lower than BegunMS
// after a recovery from a backup, which has the marks but not the Log.
func (v *Evicted) outdated(ageMS int64) bool {
	return ageMS-v.BegunMS > marksKept.Milliseconds() || ageMS < v.BegunMS
}
