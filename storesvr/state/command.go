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
	// Ranges are the key ranges that the Set initially owns, sorted and merged. The directory Set
	// owns all keys (see OwningAll). Any other Set owns none, unless it replaces a lost Set.
	Ranges []sets.Range
	// Founding is the Set's random bootstrap ID. A Set that is bootstrapped again gets a new one,
	// even if the cluster ID stays the same.
	Founding string
	// Key is the secret from which session credentials are derived (see Genesis.Pass). Only the
	// stores know it.
	Key string
	// Closed, if not empty, makes the Set start closed and gives the reason.
	Closed string
	// Lease is the initial lease duration, or 0 if it is unknown.
	Lease time.Duration
}

// OwningAll returns a copy of g that bootstraps the cluster's first Set, which holds the directory
// and initially owns all keys.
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

// Resume continues a session after its process restarted or reconnected, and increments the
// session's incarnation. All batches of earlier incarnations are rejected from then on.
//
// Resume is rejected if the session is unknown or has expired. It is also rejected if an
// incarnation later than the From field has had a batch applied, because the sender's memory is
// then stale. A later incarnation without an applied batch only means that the reply to an earlier
// Resume was lost.
type Resume struct {
	Session                            terms.SessionID
	From                               terms.Incarnation
	Addr, RedisAddr, HTTPAddr, Version string
	// Acked is the last batch for which the AllocSvr received a reply, and Sent is the last batch
	// that it may have sent. Both are 0 if it does not report them. If the stores have applied a
	// batch after Sent, the AllocSvr's memory is stale (RefusedOldArena). If they have not applied
	// Acked, their own state is stale, and the Set closes (RefusedOldStore).
	Acked, Sent terms.BatchSeq
}

// Expire ends a session whose lease has expired, and marks its sections as not cleanly released. It
// is rejected if the session has resumed with a new incarnation in the meantime.
type Expire struct {
	Session     terms.SessionID
	Incarnation terms.Incarnation
}

// Leave announces that an AllocSvr is shutting down. If Done is set, it ends the session, and is
// rejected while the session still owns a section. A later Resume command cancels the announcement.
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

// Settle records the gaps left by a section owner that was lost in the given epoch. For each listed
// key that is still reserved in that epoch, the reserved range becomes a gap.
//
// Done removes the epoch from SectionState.Unclean. The sender may set it only after scanning the
// whole section since the epoch ended. One scan is enough, because no key can be reserved in an
// ended epoch.
//
// Settle is rejected with RefusedHeld if the epoch has not ended, and with RefusedEpoch if it is
// not listed as unclean.
type Settle struct {
	Section terms.Section
	Epoch   terms.Epoch
	Keys    []terms.Key
	Done    bool
}

// Close takes the Set out of service. All sessions end, and range reservations are rejected with
// RefusedClosed until the Set is reopened. AllocSvrs stop serving at the latest when their leases
// expire.
type Close struct{ Reason string }

// Reopen returns a closed Set to service, and adds Margin to every counter. Margin must exceed the
// count of numbers that any key may have issued in the lost history. The proposer must first wait
// until all leases granted before the Set closed have expired. Reopen is rejected with RefusedOpen
// if the Set is open.
type Reopen struct {
	Margin terms.Seq
	// Restores lists the times of restores, to be recorded in Meta.Recovery. If it is not nil, the
	// key returned by CutoverFence is exempt from the margin. It is a pointer so that Reopen stays
	// comparable.
	Restores *[]int64 `since:"3"`
}

// SetLease changes the lease duration. SettleLease records that all leases now have the new
// duration, and is rejected with RefusedLease if TTL is not the current duration.
type (
	SetLease    struct{ TTL time.Duration }
	SettleLease struct{ TTL time.Duration }
)

// Compare makes all stores compare their records of up to Limit keys, starting after the given key.
// It does not change the state.
type Compare struct {
	After terms.Key
	Limit uint32
}

func (Compare) apply(*State, uint64, *Reply) Refusal { return OK }

// Batch is a group of operations from one AllocSvr. The whole batch is rejected if its session,
// incarnation or sequence number is outdated.
type Batch struct {
	Session     terms.SessionID
	Incarnation terms.Incarnation
	// Seq increases with each batch of a session, even across incarnations. A batch whose Seq is
	// not above the last applied one is a delayed duplicate, and is ignored.
	Seq terms.BatchSeq
	// Acked is the last batch for which the sender received a reply, or 0 if unknown. See
	// Resume.Acked.
	Acked terms.BatchSeq
	Ops   []Op
}

// OpKind selects what an Op does.
type OpKind uint8

const (
	// OpExtend reserves a range of numbers for a key, either its first in this epoch or a further
	// one. It is the only way to obtain numbers in an ordinary space.
	OpExtend OpKind = 1
	// OpReturn releases the unused part of a key's reserved range. It sets the record's Floor and
	// Bound to Op.Cur, and its Epoch to 0.
	OpReturn OpKind = 2
	// OpRelease gives up a section cleanly, and assigns it to Op.Next if that is set. The sender
	// must already have released the section's keys with OpReturn, in this batch or an earlier one.
	// If one of those operations in this batch failed with RefusedCur, OpRelease fails too, because
	// that key's last number is then unknown.
	OpRelease OpKind = 3
	// OpVacate reports that the session has stopped serving a frozen migration chunk. The sender
	// must already have released all its keys in the chunk with OpReturn, in this batch or an
	// earlier one. OpVacate covers all sections, so Op.Epoch is 0. It fails with RefusedOldPart
	// unless the chunk is frozen or sealed, and with RefusedCur if releasing one of those keys in
	// this batch did.
	OpVacate OpKind = 4
	// OpAdvance increases a key's counter to Op.To, and never lowers it. If the sender has a
	// reserved range for the key, the range is first released as by OpReturn. The skipped numbers
	// are recorded as a gap and returned in the result, whose Floor is the key's value.
	// RefusedLower means that the counter was already at or above Op.To; the range is still
	// released. OpAdvance is allowed while the Set is closed.
	OpAdvance OpKind = 5
	// OpAlloc issues Op.Step numbers for a key in an exact space, at most once per request ID. The
	// sender need not own the key's section, and Op.Epoch is 0. The issued numbers are (Floor,
	// Bound] of the result.
	OpAlloc OpKind = 6
	// OpAdvanceExact is like OpAdvance for a key in an exact space. The sender need not own the
	// key's section, and Op.Epoch and Op.Cur are 0.
	OpAdvanceExact OpKind = 7
)

// Op is one operation of a batch. Fields that a kind does not use are not
// encoded and must be zero.
type Op struct {
	Kind OpKind
	// IfNone makes an advance fail with RefusedLower if any number may have been issued.
	IfNone bool
	// Issued makes an advance treat the skipped numbers as issued by another system, so that no gap
	// is recorded. Such an advance also creates a missing key, even if its target is 0.
	Issued bool `since:"2"`
	// IfAbsent makes an advance fail with RefusedLower if the key exists. It is used together with
	// the Issued flag.
	IfAbsent bool `since:"2"`
	// Section is the section that an OpRelease releases.
	Section terms.Section
	Epoch   terms.Epoch
	// Key is the key that the operation addresses. OpRelease and OpVacate have none.
	Key terms.Key
	// Cur is the last number that the owner issued, or 0 if it does not have the key in memory.
	Cur terms.Seq
	// Step is how many numbers OpExtend reserves or OpAlloc issues. It is in [1, MaxSeq].
	Step terms.Seq
	// To is the value to which an advance sets the counter.
	To terms.Seq
	// Next is the next owner of a released section, or 0 for none. The leader fills it in. A
	// session that is not eligible for sections (see Assign) counts as none.
	Next terms.SessionID
	// Move is the migration ID and Part is the chunk number, for OpVacate.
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
	// Freeze stops reservations and advances in a key range, so that it can migrate. The Set then
	// waits for every session that owns a section to release its keys in the range or to end (see
	// Outgoing.Waiting).
	Freeze struct {
		Move  sets.MoveID
		Part  sets.Part
		Range sets.Range
		To    string
	}
	// Thaw unfreezes a migration chunk, so that the source Set serves it again. Forced means that
	// the directory has aborted the chunk, and also blocks a delayed Freeze command for it. If
	// Forced is not set, a sealed chunk is rejected with RefusedSealed.
	Thaw struct {
		Move   sets.MoveID
		Part   sets.Part
		Forced bool
	}
	// Seal is the source Set's promise to keep a migration chunk frozen until the directory commits
	// or aborts it.
	Seal struct {
		Move sets.MoveID
		Part sets.Part
	}
	// Drop removes a migrated range from the source Set. The newest known Set map, either the
	// command's or the cached one, must assign the range to the target Set.
	Drop struct {
		Move      sets.MoveID
		Part      sets.Part
		Published sets.Published
	}
)

// These commands run on the target Set of a migration chunk.
type (
	// Import stores records of a range that is migrating into this Set. If a key already has a
	// record, the one with the higher counter value is kept, together with its gaps. The first
	// Import of a chunk creates the chunk, and may have no records.
	Import struct {
		Move    sets.MoveID
		Part    sets.Part
		Range   sets.Range
		From    string
		Records []KeyedRecord
		// Untouched is the counter value of keys that have no record in the source Set. It must be
		// read no earlier than the final comparison of the two Sets' records.
		Untouched terms.Seq
	}
	// Activate makes the target Set the owner of a migrated range. The newest known Set map, either
	// the command's or the cached one, must assign the range to this Set.
	Activate struct {
		Move      sets.MoveID
		Part      sets.Part
		Published sets.Published
	}
	// Discard abandons the import of an aborted migration chunk, and also blocks delayed Import
	// commands for it.
	Discard struct {
		Move sets.MoveID
		Part sets.Part
	}
)

// EndMove deletes the Set's state of all migrations with IDs up to the given one. That ID comes
// from sets.Directory.EndedThrough, so it is not always the migration that ended last.
type EndMove struct{ Move sets.MoveID }

// Sweep deletes the records of keys that have migrated away. The whole command is rejected with
// RefusedRange if this Set owns or is importing any listed key.
type Sweep struct{ Keys []terms.Key }

// These commands call the corresponding methods of sets.Directory. If the method fails, the command
// is rejected with RefusedDirectory, and Reply.Detail gives the reason.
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
		// Next, if set, is the range of the following chunk, which the command then starts. Only
		// logs converted from store format 1 set it.
		Next sets.Range `since:"2"`
	}
	AbortMove struct {
		Move   sets.MoveID
		Reason string
		NowMS  int64
	}
)
