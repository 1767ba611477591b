package state

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/internal/requestlog"
)

// State is the whole state machine. It is not safe for concurrent use.
type State struct {
	Meta
	Keys Keys
	// Applied is the index of the last command in it.
	Applied uint64
	// LostEpochs has, of each section, the last epoch that was seen to end without a
	// hand-back. Unlike Unclean it outlives the settling. It is no part of the
	// replicated state: a node remembers what it has applied since it started.
	LostEpochs map[terms.Section]terms.Epoch
	// Bugs switches mechanisms off, for fault-injection tests only. It is not
	// part of the replicated state; the zero value is correct behaviour.
	Bugs Bugs
	// OnGrowth, if set, is called when a bound rises: by a jump, or else by a reservation.
	OnGrowth func(k terms.Key, by uint64, jump bool)
}

// New makes a state machine that is not founded yet: everything but Genesis is refused.
func New(k Keys) *State { return &State{Keys: k, LostEpochs: map[terms.Section]terms.Epoch{}} }

// Meta is all state that is not per key; it is small and kept whole in memory.
type Meta struct {
	Genesis  Genesis
	Sections []SectionState
	Sessions map[terms.SessionID]*SessionState
	// NextSession is the last SessionID given out.
	NextSession terms.SessionID
	Stores      map[string]StoreNode
	// Draining nodes (by AllocSvr node name) get no sections.
	Draining map[string]bool
	// RouteVersion is of the last change that clients can see: its Raft index, or above.
	RouteVersion uint64

	// Closed says why nobody acquires keys; empty: the Set is open.
	Closed string
	// Raised is by how much all Reopens together have raised the counters. It only grows.
	Raised terms.Seq
	// Untouched is where keys without a record stand: 1..Untouched is a declared hole of
	// theirs. Untouched ≥ Raised; it is above when ranges came from a Set that was raised more.
	Untouched terms.Seq
	// Lease is how long the leases are that are given now, LeaseMax the longest that may
	// still be out. Lease ≤ LeaseMax. Both are 0 until a SetLease in a Set that was founded
	// without: then nobody but the leader's configuration knows.
	Lease, LeaseMax time.Duration

	// Ranges are this Set's own, in normal form: nothing else decides what it
	// serves. No slice of ranges is changed in place.
	Ranges []sets.Range
	// Published is the newest map heard of, for routing; its version only grows.
	// In the directory Set it is the directory's.
	Published sets.Published
	// Directory is nil in every Set but one.
	Directory *sets.Directory
	// Out and In have, for each move that gives or takes a range, its newest part here.
	Out Outgoings
	In  Incomings
	// Users is who may do what, as the directory says. Events is the log that the directory has.
	Users  access.Users
	Events Events
	// MovesEnded: all moves up to it are over. Nothing of them is in Out or In, or will be.
	MovesEnded sets.MoveID
	// Version is 0 until the first SetVersion, and only grows. Read it with ClusterVersion.
	Version uint32 `since:"2"`
	// Lost lists lost AllocSvrs, oldest first. The slice is never changed in place.
	Lost []LostNode `since:"2"`
	// Recovery tracks growth, backups and restores.
	Recovery Recovery `since:"3"`
	// Switched has, per space, the SwitchedMS of the last finished switch. It is never changed in place.
	Switched map[terms.SpaceID]int64 `since:"4"`
	// Requests has the request IDs of exact spaces. It is large, so the state file and
	// snapshots store it beside the encoded Meta. Backups leave it out.
	Requests requestlog.Log `since:"never"`
}

// Spaces of the cluster: those of its founding, and what was added since.
func (m *Meta) Spaces() []terms.Space {
	if len(m.Published.Spaces) > 0 {
		return m.Published.Spaces
	}
	return m.Genesis.Spaces
}

// StoreAddresses are where the Set's StoreSvrs are called, in the order of their ids.
func (m *Meta) StoreAddresses() []string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(m.Stores)) {
		if a := m.Stores[id].RPCAddr; a != "" {
			out = append(out, a)
		}
	}
	return out
}

// SectionState is the placement of one section.
type SectionState struct {
	// Owner is the session that may serve the section; 0 for none.
	Owner terms.SessionID
	// Epoch grows by one with each assignment; it stays when the owner goes.
	Epoch terms.Epoch
	// Unclean lists past epochs that ended without a complete hand-back and
	// whose keys are not settled yet, ascending. An epoch < Epoch (or == Epoch
	// with Owner == 0) that is not listed ended cleanly.
	Unclean []terms.Epoch
	// Changed is the RouteVersion of the last change of Owner or Epoch.
	Changed uint64
}

// SessionState is one registered AllocSvr.
type SessionState struct {
	ID          terms.SessionID
	Incarnation terms.Incarnation
	// Acted is the last incarnation of which a batch was applied; 0 for none. Acted ≤ Incarnation.
	Acted terms.Incarnation
	// LastBatch is the highest batch sequence applied.
	LastBatch terms.BatchSeq
	Node      string
	Addr      string
	RedisAddr string
	HTTPAddr  string
	Version   string
	// Leaving: the process has asked to stop; it gets no sections.
	Leaving bool
	// Changed is the RouteVersion of the last change that clients can see.
	Changed uint64
}

// StoreNode is one StoreSvr as its peers and AllocSvrs reach it.
type StoreNode struct {
	ID       string
	RaftAddr string
	RPCAddr  string
	HTTPAddr string
}

// Keys holds the per-key part of the state. An implementation may be backed by
// a disk; if it cannot read or write it must panic with its error, since an
// apply that guesses would fork the replicas. A slice of gaps is never changed
// after it was put, and whoever gets it must not change it.
type Keys interface {
	Get(terms.Key) (Record, bool)
	Put(terms.Key, Record)
	Gaps(terms.Key) []Gap
	// PutGaps is for a key that has a record, or gets one in the same command.
	PutGaps(terms.Key, []Gap)
	// Delete forgets the record and the ledger of a key.
	Delete(terms.Key)
}

// Record is what is durably known of a key. The zero Record is a key never touched.
type Record struct {
	// Floor: every number ≤ Floor was issued or is in the gap ledger. Floor ≤ Bound.
	Floor terms.Seq
	// Bound: no number above it was issued.
	Bound terms.Seq
	// Epoch is the section epoch in which the key was last acquired; 0 when it
	// was handed back or advanced (then Floor == Bound).
	Epoch terms.Epoch
	// Raised is Meta.Raised when the record was written; it counts as raised by what
	// was added since (closed.go). Raised ≤ Meta.Raised, and equal while an owner has the key.
	Raised terms.Seq
	// HoleAtFloor: the newest hole of the ledger ends at Floor. Nothing was issued
	// after it, so nobody has been told of it: the next extend answers it.
	HoleAtFloor bool
	// Moved: the record came here with its range and nobody has acquired it since
	// (then Epoch is 0). An owner that still wants to hand the key back held it
	// before the range had left, and left with it what it had to say.
	// OpAlloc and an advance with Issued set it for the same reason: a return below the floor is a retry.
	Moved bool
}

// releasedAt returns the record with the given last number and no reservation. Transitions
// derive a record from the previous one, so that they keep the fields they do not know.
func (r Record) releasedAt(last terms.Seq) Record {
	r.Floor, r.Bound, r.Epoch = last, last, 0
	return r
}

// MostIssued is the highest number that may have been issued of a record's key at the
// moment of the meta state, whoever held it. It is what a backup says of a key.
func (m *Meta) MostIssued(rec Record) terms.Seq {
	return min(rec.Bound+(m.Raised-rec.Raised), terms.MaxSeq)
}

// Gap is a declared hole: numbers From..To (inclusive) may never have been issued. From ≤ To.
// Holes of one cause that touch are one Gap, so a key that is lost again and
// again without being used does not push older holes out of its ledger.
type Gap struct {
	From, To terms.Seq
	Cause    Cause
	// Epoch of the section when the hole was recorded.
	Epoch terms.Epoch
	// Merged: the bounded ledger joined several old holes; numbers between them were issued.
	Merged bool
}

// GapsMax bounds the ledger of one key; past it the two oldest holes are joined.
const GapsMax = 32

// Cause says why a hole exists.
type Cause uint8

const (
	// CauseMachineLoss: an owner's lease ran out without a hand-back.
	CauseMachineLoss Cause = 1
	// CauseAdvance: an operator or an import raised the counter.
	CauseAdvance Cause = 2
	// CauseRestore: the Set was reopened with a margin.
	CauseRestore Cause = 3
)

func (c Cause) String() string {
	return nameOf("cause", uint8(c), []string{CauseMachineLoss: "machine loss", CauseAdvance: "advance", CauseRestore: "restore"})
}

// KeyedRecord is a key's record and ledger on their way from one Set to another.
type KeyedRecord struct {
	Key terms.Key
	// Floor and Bound are equal in an effective record: nothing of it is at risk.
	Floor, Bound terms.Seq
	// Epoch is 0 in an effective record: epochs are each Set's own.
	Epoch terms.Epoch
	Gaps  []Gap
}

// Effective is what the record of a key stands for if nobody raises it any more:
// what is exported. An epoch that was lost has its hole declared, exactly as
// Settle or the next owner would do it. One that has an owner at work stands at
// its floor: while the range is not frozen that is a lower bound of the truth,
// and once every owner has vacated the range it is the truth.
//
// Of a key that this Set does not own it is the record as it is: only if that
// came with an import, whole, does it compare equal with the owner's. Of st it
// looks at the meta state alone.
func Effective(st *State, k terms.Key, rec Record, gaps []Gap) KeyedRecord {
	rec, hole := st.raise(rec, true)
	if hole.To != 0 {
		gaps = withGap(gaps, hole)
	}
	kr := KeyedRecord{Key: k, Floor: rec.Floor, Bound: rec.Bound, Epoch: rec.Epoch, Gaps: gaps}
	if !st.Owns(k) {
		return kr
	}
	sec := k.Section(st.Meta.Genesis.Sections)
	if rec.Floor < rec.Bound && st.lost(sec, k, rec) {
		kr.Gaps = withGap(gaps, st.lossOf(sec, rec))
		kr.Floor = rec.Bound
	}
	kr.Bound, kr.Epoch = kr.Floor, 0
	return kr
}

// record is what is kept of an effective record.
func (kr *KeyedRecord) record() Record {
	n := len(kr.Gaps)
	return Record{Floor: kr.Floor, Bound: kr.Floor, HoleAtFloor: n > 0 && kr.Gaps[n-1].To == kr.Floor, Moved: true}
}

// check tells whether it may be imported.
func (kr *KeyedRecord) check() error {
	if kr.Epoch != 0 || kr.Floor != kr.Bound {
		return fmt.Errorf("key %v: numbers of it are at risk", kr.Key)
	}
	return checkLedger(kr.record(), kr.Gaps)
}

// MapKeys is Keys in memory: for simulation, and as the oracle of other kinds.
type MapKeys struct {
	records map[terms.Key]Record
	gaps    map[terms.Key][]Gap
}

var _ Keys = (*MapKeys)(nil)

// NewMapKeys makes an empty one.
func NewMapKeys() *MapKeys {
	return &MapKeys{records: map[terms.Key]Record{}, gaps: map[terms.Key][]Gap{}}
}

func (m *MapKeys) Get(k terms.Key) (Record, bool) { r, ok := m.records[k]; return r, ok }

func (m *MapKeys) Put(k terms.Key, r Record) { m.records[k] = r }

func (m *MapKeys) Gaps(k terms.Key) []Gap { return m.gaps[k] }

func (m *MapKeys) PutGaps(k terms.Key, g []Gap) { m.gaps[k] = g }

// Delete forgets a key.
func (m *MapKeys) Delete(k terms.Key) {
	delete(m.records, k)
	delete(m.gaps, k)
}

// Len is the number of keys.
func (m *MapKeys) Len() int { return len(m.records) }

// Each visits the keys in order until f answers false. It sorts each time.
func (m *MapKeys) Each(f func(terms.Key, Record) bool) {
	for _, k := range slices.SortedFunc(maps.Keys(m.records), terms.Key.Compare) {
		if !f(k, m.records[k]) {
			return
		}
	}
}

// Clone copies it; the ledgers are shared, since they are never changed in place.
func (m *MapKeys) Clone() *MapKeys {
	return &MapKeys{records: maps.Clone(m.records), gaps: maps.Clone(m.gaps)}
}
