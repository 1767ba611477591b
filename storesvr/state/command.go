package state

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// Command is one entry of the Raft log.
type Command interface {
	// apply changes the state or returns the reason for rejecting the command. It stores any other
	// results in rep.
	apply(s *State, index uint64, rep *Reply) Refusal
}

// Genesis bootstraps the Set. It must be the first command, and is rejected afterwards.
type Genesis struct {
	Cluster   string
	ClusterID string
	Set       string
	Sections  uint32
	Spaces    []terms.Space
	// Directory is set if this Set holds the cluster's directory, and so bootstraps the cluster.
	Directory bool
	// Ranges are the ranges that the Set initially owns, in normal form. The directory Set owns
	// everything (see OwningAll). Any other Set owns nothing, unless it starts closed to replace a
	// lost Set.
	Ranges []sets.Range
	// Founding is the Set's random bootstrap ID. A Set that is bootstrapped again gets a new one,
	// even if the cluster ID stays the same.
	Founding string
	// Key is the secret from which session credentials are derived (see Pass). Only the stores know
	// it.
	Key string
	// Closed, if not empty, makes the Set start closed and gives the reason.
	Closed string
	// Lease is the initial lease duration, or 0 if it is unknown.
	Lease time.Duration
}

// OwningAll returns g as the Genesis of a cluster's directory Set, which initially owns all keys.
func (g Genesis) OwningAll() Genesis {
	g.Directory = true
	g.Ranges = sets.WholeSpaces(g.Spaces)
	return g
}

// PutStore records a StoreSvr's addresses, and DropStore removes them.
type (
	PutStore  struct{ Node StoreNode }
	DropStore struct{ ID string }
)

// Register creates a new session with incarnation 1.
type Register struct {
	Node, Addr, RedisAddr, HTTPAddr, Version string
}

// Resume starts a session's next incarnation after its process died or lost its stream. All batches
// of earlier incarnations are rejected from then on. Resume is rejected if the session is unknown
// or has expired. It is also rejected if a batch of an incarnation after From has been applied,
// because the sender's arena is then stale. Later incarnations without an applied batch only mean
// that the replies to earlier Resumes were lost.
type Resume struct {
	Session                            terms.SessionID
	From                               terms.Incarnation
	Addr, RedisAddr, HTTPAddr, Version string
	// Acked is the last batch for which the process received a reply, and Sent is the last batch
	// that it may have sent, both as recorded in its arena. Both are 0 if the sender does not
	// report them. The last applied batch must lie between them. Otherwise either the arena is
	// stale (RefusedOldArena), or the stores' state is, which closes the Set (RefusedOldStore).
	Acked, Sent terms.BatchSeq
}

// Expire records the leader's decision that an incarnation's lease has expired. The session ends,
// and the current epochs of its sections become unclean. Expire is rejected if the session has
// resumed as another incarnation since.
type Expire struct {
	Session     terms.SessionID
	Incarnation terms.Incarnation
}

// Leave marks a session as leaving. With Done set it ends the session, and is rejected while the
// session owns a section. Resume clears the leaving mark, because the process that requested it has
// died.
type Leave struct {
	Session     terms.SessionID
	Incarnation terms.Incarnation
	Done        bool
}

// Assignment gives a section to a session.
type Assignment struct {
	Section terms.Section
	To      terms.SessionID
}

// Assign assigns unowned sections to sessions, and increments each section's epoch. It skips a
// section that is owned, and a session that is unknown, leaving or on a draining node. The reply
// lists the assignments that took effect.
type Assign struct{ Assignments []Assignment }

// SetDraining starts or cancels the drain of an AllocSvr.
type SetDraining struct {
	Node     string
	Draining bool
}

// Settle records the gaps of an unclean epoch. For each listed key whose record still belongs to
// that epoch, the reserved range becomes a gap (Floor = Bound). Done removes the epoch from the
// unclean list. Before setting it, the sender must have scanned the whole section in a state in
// which the epoch was unclean; such a scan is complete, because no record can join a past epoch.
// Settle is rejected with RefusedHeld while the epoch is owned, and with RefusedEpoch if the epoch
// is not unclean.
type Settle struct {
	Section terms.Section
	Epoch   terms.Epoch
	Keys    []terms.Key
	Done    bool
}

// Close closes the Set. All sessions end, and OpExtend is rejected with RefusedClosed until the Set
// is reopened. Owners stop serving when their leases expire, at the latest.
type Close struct{ Reason string }

// Reopen opens a closed Set and adds the restore margin, Margin, to every counter. Margin must
// exceed the count of numbers that any key may have issued without this state's knowledge. The
// proposer must first wait until all leases from before the Close have expired. Reopen is rejected
// with RefusedOpen if the Set is open.
type Reopen struct {
	Margin terms.Seq
	// Restores are restore times to add to Meta.Recovery. If it is set, the margin is not applied
	// to the cutover fence. It is a pointer so that Reopen stays comparable.
	Restores *[]int64 `since:"3"`
}

// SetLease changes the lease duration. SettleLease records that no lease of another duration is
// outstanding, and is rejected with RefusedLease if TTL is not the current duration.
type (
	SetLease    struct{ TTL time.Duration }
	SettleLease struct{ TTL time.Duration }
)

// Compare makes all stores compare a page of at most Limit keys that follow After, as of this
// entry. It does not change the state.
type Compare struct {
	After terms.Key
	Limit uint32
}

func (Compare) apply(*State, uint64, *Reply) Refusal { return OK }

// Batch is a group of operations from one AllocSvr, which pass the session's fence together.
type Batch struct {
	Session     terms.SessionID
	Incarnation terms.Incarnation
	// Seq increases with each batch of a session, even across incarnations. A batch whose Seq is
	// not above the last applied one is a delayed duplicate, and is ignored.
	Seq terms.BatchSeq
	// Acked is the last batch for which the sender received a reply, or 0 if there is none or it is
	// not reported. See Resume.
	Acked terms.BatchSeq
	Ops   []Op
}

// OpKind selects what an Op does.
type OpKind uint8

const (
	// OpExtend is a range reservation: it acquires a key or increases its bound. It is the only way
	// to obtain numbers in an ordinary space.
	OpExtend OpKind = 1
	// OpReturn releases one key's unused range: Floor = Bound = Cur, and Epoch = 0.
	OpReturn OpKind = 2
	// OpRelease is the last step of releasing a section. It marks the epoch clean, and frees the
	// section or assigns it to Next. The section's keys must have been released by OpReturn in the
	// same or earlier batches. It is rejected with RefusedCur if an OpReturn for the section was
	// rejected that way in the same batch, because an epoch with an inconsistent release must not
	// end cleanly.
	OpRelease OpKind = 3
	// OpVacate reports that the session has stopped serving a frozen migration chunk and has
	// released all its keys in that range, in all sections, by OpReturn in the same or earlier
	// batches. It applies to the whole session, so Epoch is 0. It is rejected with RefusedOldPart
	// unless that chunk is frozen or sealed, and with RefusedCur like OpRelease.
	OpVacate OpKind = 4
	// OpAdvance advances a key to To, and never lowers it. If the sender holds the key, it is first
	// released at Cur, as by OpReturn. The skipped numbers are recorded as a gap and returned in
	// the result, whose Floor is the key's value. RefusedLower means that the key was already at or
	// above To; it has still been released. OpAdvance is allowed while the Set is closed.
	OpAdvance OpKind = 5
	// OpAlloc issues Step numbers of a key in an exact space, once per ID. It needs no
	// ownership, and Epoch is 0. The numbers are those above the result's Floor, up to its Bound.
	OpAlloc OpKind = 6
	// OpAdvanceExact is OpAdvance in an exact space. It needs no ownership; Epoch and Cur are 0.
	OpAdvanceExact OpKind = 7
)

// Op is one operation of a batch. Fields that a kind does not use are not
// encoded and must be zero.
type Op struct {
	Kind OpKind
	// IfNone makes an advance fail with RefusedLower if any number may have been issued.
	IfNone bool
	// Issued marks an advance whose numbers up to To were issued by another system, and so are not
	// a gap. Such an advance creates a key that does not exist, even if To is 0.
	Issued bool `since:"2"`
	// IfAbsent makes an advance with Issued fail with RefusedLower if the key exists.
	IfAbsent bool `since:"2"`
	// Section is the section that an OpRelease releases.
	Section terms.Section
	Epoch   terms.Epoch
	// Key is the key that the operation addresses. OpRelease and OpVacate have none.
	Key terms.Key
	// Cur is the last number that the owner issued, or 0 if it does not have the key in memory.
	Cur terms.Seq
	// Step is how many numbers an OpExtend reserves above the new floor, or an OpAlloc issues. It
	// is in [1, MaxSeq].
	Step terms.Seq
	// To is the value to which an advance sets the counter.
	To terms.Seq
	// Next is the next owner of a released section, or 0 for none. The leader fills it in. A
	// session that is not eligible for sections (see Assign) counts as none.
	Next terms.SessionID
	// Move and Part identify the migration chunk that an OpVacate releases.
	Move sets.MoveID
	Part sets.Part
	// ID is the request ID of an OpAlloc.
	ID [16]byte `since:"4"`
}

// MovesVersion is the version of the migration protocol. It increases whenever a Set must support a
// new command to take part in migrations.
const MovesVersion = 2

// ImportMax is the maximum number of records in one Import.
const ImportMax = 4096

// SweepMax is the maximum number of keys in one Sweep.
const SweepMax = 4096

// AddSpace adds a space to the cluster. The ID in Space is ignored. Adding a space that already
// exists has no effect.
type AddSpace struct{ Space terms.Space }

// PutMap caches the directory's map if it is newer than the cached one. The directory Set holds the
// original, and rejects PutMap with RefusedDirectory.
type PutMap struct{ Published sets.Published }

// These commands run on the source Set of a migration chunk. Each may arrive late, twice, or for a
// chunk that this Set has never seen.
type (
	// Freeze stops reservations and advances in a range that this Set owns. Every session that owns
	// a section at that moment stays in Outgoing.Waiting until it releases the range or ends.
	Freeze struct {
		Move  sets.MoveID
		Part  sets.Part
		Range sets.Range
		To    string
	}
	// Thaw unfreezes the range, so that this Set serves it again. Without Forced it is the source's
	// own decision, and is rejected with RefusedSealed once the chunk is sealed. Forced carries the
	// directory's decision to abort the chunk, and also prevents a chunk that is not frozen yet
	// from being frozen later.
	Thaw struct {
		Move   sets.MoveID
		Part   sets.Part
		Forced bool
	}
	// Seal commits the source to keeping the range frozen until the directory commits or aborts the
	// chunk.
	Seal struct {
		Move sets.MoveID
		Part sets.Part
	}
	// Drop removes the range from this Set. Published, or the cached map if it is newer, must
	// assign the range to the target Set.
	Drop struct {
		Move      sets.MoveID
		Part      sets.Part
		Published sets.Published
	}
)

// These commands run on the target Set of a migration chunk.
type (
	// Import merges in records of a range that this Set does not own. For each key, the record with
	// the higher floor wins, together with its gaps. A chunk's first Import opens the chunk, and
	// may have no records.
	Import struct {
		Move    sets.MoveID
		Part    sets.Part
		Range   sets.Range
		From    string
		Records []KeyedRecord
		// Untouched is the value of the range's keys that have no record. It is the source's
		// Meta.Untouched, read no earlier than the last comparison.
		Untouched terms.Seq
	}
	// Activate makes this Set the owner of the range. Published, or the cached map if it is newer,
	// must assign the range to this Set; no other proof of the commit is accepted.
	Activate struct {
		Move      sets.MoveID
		Part      sets.Part
		Published sets.Published
	}
	// Discard ends an aborted chunk, and prevents a chunk that is not open yet from being opened
	// later.
	Discard struct {
		Move sets.MoveID
		Part sets.Part
	}
)

// EndMove removes all migrations up to Move, which the directory reports as ended. Move comes from
// sets.Directory.EndedThrough, so it is not always the migration that ended last.
type EndMove struct{ Move sets.MoveID }

// Sweep deletes keys that are neither owned nor being imported by this Set. If any listed key is,
// the whole command is rejected with RefusedRange.
type Sweep struct{ Keys []terms.Key }

// These commands call the corresponding methods of sets.Directory. They are rejected with
// RefusedDirectory, with the reason in Reply.Detail.
type (
	CreateSet struct {
		Name   string
		Stores []string
	}
	UpdateSet struct {
		Name   string
		Stores []string
	}
	RetireSet struct{ Name string }
	StartMove struct {
		From, To string
		Ranges   []sets.Range
		NowMS    int64
	}
	OpenPart struct {
		Move  sets.MoveID
		Part  sets.Part
		Range sets.Range
	}
	CommitPart struct {
		Move     sets.MoveID
		Part     sets.Part
		Keys     uint64
		Checksum uint64
		FrozenUS uint32
	}
	AbortPart struct {
		Move   sets.MoveID
		Part   sets.Part
		Reason string
	}
	EndPart struct {
		Move  sets.MoveID
		Part  sets.Part
		NowMS int64
		// Next, if set, also opens the following chunk. Only logs converted from store format 1 set
		// it.
		Next sets.Range `since:"2"`
	}
	AbortMove struct {
		Move   sets.MoveID
		Reason string
		NowMS  int64
	}
)
