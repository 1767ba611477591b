package state

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

// State is the whole state machine. It is not safe for concurrent use.
type State struct {
	Meta
	Keys Keys
	// Applied is the Raft index of the last applied command.
	Applied uint64
	// LostEpochs identifies the most recent owner crash of each section, by that owner's epoch. It
	// is kept only in this store's memory, and is empty after a restart.
	LostEpochs map[terms.Section]terms.Epoch
	// Bugs disables safety mechanisms, for fault-injection tests only. It is not replicated. The
	// zero value gives the correct behavior.
	Bugs Bugs
	// OnGrowth, if set, is called when a key's upper bound increases. Its jump argument is false
	// for normal traffic, and true for an explicit advance or a restore.
	OnGrowth func(k terms.Key, by uint64, jump bool)
	// OnCreate, if set, is called instead of OnGrowth when an advance creates a key.
	OnCreate func(by uint64)
	// OnExactChange, if set, is called with the last number of a key in an exact space whenever its
	// record is stored. Watches depend on it.
	OnExactChange func(k terms.Key, last terms.Seq)
}

// New returns a state machine that rejects all commands until a Genesis command bootstraps it.
func New(k Keys) *State { return &State{Keys: k, LostEpochs: map[terms.Section]terms.Epoch{}} }

// Meta is the Set's metadata: all state except the per-key records. It is small and kept in memory.
type Meta struct {
	Genesis  Genesis
	Sections []SectionState
	Sessions map[terms.SessionID]*SessionState
	// NextSession is the most recently assigned session ID.
	NextSession terms.SessionID
	Stores      map[string]StoreNode
	// Draining holds the names of the AllocSvrs that are being drained, which get no sections.
	Draining map[string]bool
	// RouteVersion is the version of the route table that clients cache. It is at least the Raft
	// index of the table's last change.
	RouteVersion uint64

	// Closed is the reason why the Set serves nothing, or empty if it is serving.
	Closed string
	// Margins is the total margin that restores have added to every counter. It only
	// increases.
	Margins terms.Seq
	// Untouched is the counter value at which a new key starts. The numbers up to that value count
	// as a gap. A restore increases it. An incoming migration increases it to at least the source
	// Set's value. New keys start lower in some spaces; see UntouchedIn.
	Untouched terms.Seq
	// Lease is the duration of new leases. LeaseMax is the longest duration of any lease that may
	// still be active, and is at least Lease. While both are 0, the leader uses the duration from
	// its configuration.
	Lease, LeaseMax time.Duration

	// Ranges are the key ranges that this Set owns, sorted and merged. This list, and not the
	// cached Set map, determines which keys it serves. The slice is never modified in place.
	Ranges []sets.Range
	// Published is the newest known map from key ranges to Sets, and is used for routing. Its
	// version only increases.
	Published sets.Published
	// Directory is nil except in the directory Set.
	Directory *sets.Directory
	// Out and In hold the latest chunk of each outgoing and incoming migration, respectively.
	Out Outgoings
	In  Incomings
	// Users lists the users and their permissions, as set in the directory. Events is the
	// directory's event log.
	Users  access.Users
	Events Events
	// MovesEnded is a migration ID. That migration and all earlier ones have ended, so the Set
	// keeps no state for them and rejects their commands.
	MovesEnded sets.MoveID
	// Version is the cluster version, or 0 until the first SetVersion command. It only increases.
	// Read it with ClusterVersion.
	Version uint32 `since:"2"`
	// Lost lists lost AllocSvrs, oldest first. The slice is never changed in place.
	Lost []LostNode `since:"2"`
	// Recovery tracks counter growth, backups and restores.
	Recovery Recovery `since:"3"`
	// Switched records which switches to exact this Set has completed. It maps each space
	// to the time (Unix ms) at which its latest such switch began. The map is never modified in
	// place.
	Switched map[terms.SpaceID]int64 `since:"4"`
	// Requests is the deduplication cache of exact spaces. It is large, so the state file and
	// snapshots store it separately from the other fields. Backups leave it out.
	Requests requestlog.Log `since:"never"`
	// Generated is like Requests, for the IDs that SDKs and servers generate (see terms.Generated).
	// They are kept apart so that they do not push out the applications' IDs.
	Generated requestlog.Log `since:"never"`
	// Evicted covers the IDs that Generated has dropped.
	Evicted requestlog.Evicted `since:"6"`
	// Ended lists the sessions that have ended since the Set was last closed, oldest first; see ended.go. The
	// slice is never changed in place.
	Ended []SessionProgress `since:"11"`
	// Parcels holds the packed counters of the sections that are being handed over (see parcels.go).
	// It is stored like Requests, and backups leave it out too. A list of parts is never changed in
	// place.
	Parcels map[terms.Section][]string `since:"never"`
}

// Spaces returns the cluster's spaces, including those added after bootstrap.
func (m *Meta) Spaces() []terms.Space {
	if len(m.Published.Spaces) > 0 {
		return m.Published.Spaces
	}
	return m.Genesis.Spaces
}

// StoreAddresses returns the RPC addresses of the Set's StoreSvrs, sorted by store ID.
func (m *Meta) StoreAddresses() []string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(m.Stores)) {
		if a := m.Stores[id].RPCAddr; a != "" {
			out = append(out, a)
		}
	}
	return out
}

// SectionState records who owns one section.
type SectionState struct {
	// Owner is the session that may serve the section; 0 for none.
	Owner terms.SessionID
	// Epoch is the section's fencing token. It increases with each assignment.
	Epoch terms.Epoch
	// Unclean lists the epochs in which the section's owner crashed, in ascending order. An epoch
	// is removed once all numbers reserved in it have been recorded as gaps.
	Unclean []terms.Epoch
	// Changed is the route table version at which the section's owner or epoch last changed.
	Changed uint64
	// Inherited is the epoch of the reservations that the section has kept through its handovers, or
	// 0 if it has kept none. New reservations get that epoch too.
	Inherited terms.Epoch `since:"6"`
	// Packed is set while the section's counters are in Meta.Parcels, and no AllocSvr serves them.
	Packed bool `since:"6"`
	// Grants lists the takeovers of the epochs in Unclean (see grants.go). It is never changed in place.
	Grants []Grant `since:"7"`
}

// SessionState is one registered AllocSvr.
type SessionState struct {
	ID          terms.SessionID
	Incarnation terms.Incarnation
	// Acted is the session's incarnation as of its last applied batch, or 0 if it
	// has none.
	Acted terms.Incarnation
	// LastBatch is the highest sequence number among the session's applied batches.
	LastBatch terms.BatchSeq
	Node      string
	Addr      string
	RedisAddr string
	HTTPAddr  string
	Version   string
	// Leaving is set when the process has asked to stop. A leaving session gets no sections.
	Leaving bool
	// Changed is the route table version at which this session last changed.
	Changed uint64
}

// StoreNode holds the ID and addresses of one StoreSvr.
type StoreNode struct {
	ID       string
	RaftAddr string
	RPCAddr  string
	HTTPAddr string
}

// Keys holds the per-key part of the state. A disk-backed implementation must panic if it cannot
// read or write, because continuing would make the replicas diverge. A slice of gaps must not be
// modified once it has been passed in or returned.
type Keys interface {
	Get(terms.Key) (Record, bool)
	Put(terms.Key, Record)
	Gaps(terms.Key) []Gap
	// PutGaps replaces a key's gaps. The key must have a record, or get one in the same command.
	PutGaps(terms.Key, []Gap)
	// Delete removes a key's record and gaps.
	Delete(terms.Key)
}

// Record is the durable state of a key. The zero Record is a key that has never been used.
type Record struct {
	// Floor is the last counter value known to the stores. Every number up to it was issued or lies
	// in a recorded gap. It never exceeds Bound.
	Floor terms.Seq
	// Bound is the highest number that may have been issued.
	Bound terms.Seq
	// Epoch is the fencing token of the AllocSvr that last reserved numbers for the key, or the one
	// that it inherited. It is 0 once the unused numbers have been released.
	Epoch terms.Epoch
	// Margins is the total amount that restores from backup have added to this counter. Restores
	// update counters lazily, so it lags behind Meta.Margins until the key is next accessed.
	Margins terms.Seq
	// GapAtFloor is true if a gap directly precedes the key's next number. The reply to the next
	// reservation must include that gap, so that clients learn of it.
	GapAtFloor bool
	// Moved is true if the counter was last changed by a migration, an import or an allocation in
	// an exact space. A delayed report of a lower value from an AllocSvr is then expected, and is
	// ignored without an error.
	Moved bool
}

func (r Record) releasedAt(last terms.Seq) Record {
	r.Floor, r.Bound, r.Epoch = last, last, 0
	return r
}

// MostIssued returns the highest number that may have been issued for a key, including any increase
// from a restore. The record must have passed Meta.Granted.
func (m *Meta) MostIssued(rec Record) terms.Seq {
	return min(rec.Bound+(m.Margins-rec.Margins), terms.MaxSeq)
}

// Gap is an inclusive, nonempty range of numbers that may never have been issued. Adjacent gaps
// with the same cause are combined, so that repeated crashes do not fill an idle key's gap list.
type Gap struct {
	From, To terms.Seq
	Cause    Cause
	// Epoch is the fencing token that the key's section had when the gap was recorded.
	Epoch terms.Epoch
	// Merged is set if this gap replaces several old gaps, to keep the list within GapsMax. It then
	// also spans the issued numbers between those gaps.
	Merged bool
}

// GapsMax is the maximum number of gaps per key. Beyond it, the two oldest gaps are merged.
const GapsMax = 32

// Cause is the reason for a gap.
type Cause uint8

const (
	// CauseMachineLoss means that an AllocSvr's lease expired while it had the numbers reserved.
	CauseMachineLoss Cause = 1
	// CauseAdvance means that an operator or an import advanced the counter.
	CauseAdvance Cause = 2
	// CauseRestore means that the numbers were skipped as a restore margin after a data loss.
	CauseRestore Cause = 3
)

func (c Cause) String() string {
	return terms.NameOf("cause", uint8(c), []string{CauseMachineLoss: "machine loss", CauseAdvance: "advance", CauseRestore: "restore"})
}

// KeyedRecord is a key's record and gaps in the form in which they migrate between Sets.
type KeyedRecord struct {
	Key terms.Key
	// Floor is the counter value, and Bound is the highest reserved number. They are equal if the
	// exporting Set owns the key.
	Floor, Bound terms.Seq
	// Epoch is the key's fencing token. It means nothing to another Set, so the key's owner exports
	// 0.
	Epoch terms.Epoch
	Gaps  []Gap
}

// Effective converts a key's record for export to another Set. Numbers reserved by a crashed
// AllocSvr become a gap. Numbers reserved by a live one are left out, so the counter may be too low
// while the key is being served. Effective reads only the metadata of st.
//
// If this Set does not own the key, reserved numbers are exported as they are. This lets the
// migration's checksum comparison detect a stale record.
func Effective(st *State, k terms.Key, rec Record, gaps []Gap) KeyedRecord {
	rec, gaps = st.Granted(k, rec, gaps)
	rec, gap := st.withMargin(k, rec, true)
	if gap.To != 0 {
		gaps = WithGap(gaps, gap)
	}
	kr := KeyedRecord{Key: k, Floor: rec.Floor, Bound: rec.Bound, Epoch: rec.Epoch, Gaps: gaps}
	if !st.Owns(k) {
		return kr
	}
	sec := k.Section(st.Meta.Genesis.Sections)
	if rec.Floor < rec.Bound && st.lost(sec, k, rec) {
		kr.Gaps = WithGap(gaps, st.lossOf(sec, rec))
		kr.Floor = rec.Bound
	}
	kr.Bound, kr.Epoch = kr.Floor, 0
	return kr
}

func (kr *KeyedRecord) record() Record {
	n := len(kr.Gaps)
	return Record{Floor: kr.Floor, Bound: kr.Floor, GapAtFloor: n > 0 && kr.Gaps[n-1].To == kr.Floor, Moved: true}
}

func (kr *KeyedRecord) check() error {
	if kr.Epoch != 0 || kr.Floor != kr.Bound {
		return fmt.Errorf("key %v still has a reservation", kr.Key)
	}
	return checkGaps(kr.record(), kr.Gaps)
}

// MapKeys is an in-memory implementation of Keys, for simulations and as a reference in tests.
type MapKeys struct {
	records map[terms.Key]Record
	gaps    map[terms.Key][]Gap
}

var _ Keys = (*MapKeys)(nil)

// NewMapKeys returns an empty MapKeys.
func NewMapKeys() *MapKeys {
	return &MapKeys{records: map[terms.Key]Record{}, gaps: map[terms.Key][]Gap{}}
}

func (m *MapKeys) Get(k terms.Key) (Record, bool) { r, ok := m.records[k]; return r, ok }

func (m *MapKeys) Put(k terms.Key, r Record) { m.records[k] = r }

func (m *MapKeys) Gaps(k terms.Key) []Gap { return m.gaps[k] }

func (m *MapKeys) PutGaps(k terms.Key, g []Gap) { m.gaps[k] = g }

// Delete removes a key's record and gaps.
func (m *MapKeys) Delete(k terms.Key) {
	delete(m.records, k)
	delete(m.gaps, k)
}

// Each visits the keys in order until f returns false. It sorts the keys on every call.
func (m *MapKeys) Each(f func(terms.Key, Record) bool) {
	for _, k := range slices.SortedFunc(maps.Keys(m.records), terms.Key.Compare) {
		if !f(k, m.records[k]) {
			return
		}
	}
}

// Clone returns a copy. The gap slices are shared, because they are never modified in place.
func (m *MapKeys) Clone() *MapKeys {
	return &MapKeys{records: maps.Clone(m.records), gaps: maps.Clone(m.gaps)}
}
