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
	// Directory is set for the cluster's first Set, which holds the map from key ranges to Sets.
	Directory bool
	// Ranges are the key ranges that the Set initially owns, sorted and merged. The directory Set
	// owns all keys (see OwningAll). Any other Set owns none, unless it replaces a lost Set.
	Ranges []sets.Range
	// BootstrapID is a random ID that is generated each time the Set is bootstrapped. It tells a
	// re-created Set from the original, which may have the same cluster ID.
	BootstrapID string
	// Key is the secret from which session credentials are derived (see Genesis.Pass). Only the
	// stores know it.
	Key string
	// Closed, if not empty, is the reason why the Set starts closed.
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

// Register creates a new session for an AllocSvr. Its incarnation starts at 1.
type Register struct {
	Node, Addr, RedisAddr, HTTPAddr, Version string
}

// Resume continues an AllocSvr's session after a restart or reconnection. From then on, the stores
// reject all batches that the AllocSvr sent earlier.
//
// Resume fails if the session is unknown or has expired, or if the AllocSvr has restarted from an
// outdated copy of its state.
type Resume struct {
	Session                            terms.SessionID
	From                               terms.Incarnation
	Addr, RedisAddr, HTTPAddr, Version string
	// Acked is the last batch for which the AllocSvr received a reply, and Sent is the last batch
	// that it may have sent (0 if unknown). They reveal which side has lost data:
	//   - The stores, if they have not applied batch Acked. The Set then stops serving.
	//   - The AllocSvr, if the stores have applied a batch after Sent. The command is then
	//     rejected.
	Acked, Sent terms.BatchSeq
}

// Expire ends a session whose lease has expired, so the numbers that it had reserved become gaps.
// It is rejected if the session has resumed in the meantime.
type Expire struct {
	Session     terms.SessionID
	Incarnation terms.Incarnation
}

// Leave announces that an AllocSvr is shutting down. A later Resume command cancels the
// announcement. If Done is set and the session owns no section, the session ends.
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

// Settle cleans up after the crash of the AllocSvr that owned Section in Epoch. The numbers that it
// had reserved for Keys are recorded as gaps.
//
// Done ends the cleanup. The sender may set it only after scanning the whole section since the
// crash. Settle is rejected if the AllocSvr still owns the section, or if no cleanup is pending.
type Settle struct {
	Section terms.Section
	Epoch   terms.Epoch
	Keys    []terms.Key
	Done    bool
}

// SettleMany applies several Settle commands in order. One that is rejected does not stop the others.
type SettleMany struct{ Steps []Settle }

// Close closes the Set. All sessions end, and range reservations are rejected with RefusedClosed
// until the Set is reopened. AllocSvrs stop serving at the latest when their leases expire.
type Close struct{ Reason string }

// Reopen reopens a Set after a data loss, and adds Margin to every counter. Margin must exceed the
// amount by which any counter was rolled back. The caller must first wait for all earlier leases to
// expire. A Set that is not closed returns RefusedOpen.
type Reopen struct {
	Margin terms.Seq
	// Restores lists the restore times to record. If it is not nil, Reopen also leaves the key that
	// stores the Redis migration's status unchanged. The pointer keeps Reopen comparable with ==.
	Restores *[]int64 `since:"3"`
	// Ancestors, if not nil, replaces Recovery.Ancestors.
	Ancestors *map[string]int64 `since:"7"`
	// Exempt replaces Recovery.Exempt. If it is nil, all exemptions end.
	Exempt *[]terms.SpaceID `since:"10"`
}

// SetLease changes the lease duration. SettleLease follows once all leases with the old duration
// have expired. It is rejected if another SetLease came in between.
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

// Batch is a group of operations from one AllocSvr. The stores reject the whole batch if it is a
// duplicate, arrives after a newer batch, or was sent before the AllocSvr's session resumed or
// ended.
type Batch struct {
	Session     terms.SessionID
	Incarnation terms.Incarnation
	// Seq numbers a session's batches in increasing order, even across restarts. The stores ignore
	// a batch whose number is not higher than the last applied one.
	Seq terms.BatchSeq
	// Acked is the last batch for which the sender received a reply, or 0 if unknown. If the stores
	// have not applied that batch, they have lost data.
	Acked terms.BatchSeq
	Ops   []Op
}

// OpKind selects what an Op does.
type OpKind uint8

const (
	// OpReserve reserves a range of numbers for a key. It is the only way to obtain numbers, except
	// in an exact space.
	OpReserve OpKind = 1
	// OpReleaseKey gives back the numbers that were reserved for a key but not issued. The stored
	// counter becomes Op.Cur, the last issued number.
	OpReleaseKey OpKind = 2
	// OpRelease gives up a section, and assigns it to Op.Next if that is set. The sender must first
	// send a parcel with Op.Keys counters, or else an OpReleaseKey for each key. OpRelease fails if an
	// OpReleaseKey in the same batch contradicted the stored counter.
	OpRelease OpKind = 3
	// OpVacate reports that the sender has stopped serving a chunk of migrating keys. The sender
	// must first send an OpReleaseKey for each key. OpVacate fails if an OpReleaseKey in the same batch
	// contradicted the stored counter, or if the chunk is not being migrated. Op.Epoch is 0.
	OpVacate OpKind = 4
	// OpAdvance increases a key's counter to Op.To, and records the skipped numbers as a gap. It
	// fails with RefusedLower if the counter is already that high. In both cases it releases the
	// numbers that the sender had reserved but not issued. It works even while the Set is out of
	// service.
	OpAdvance OpKind = 5
	// OpAlloc issues Op.Step numbers for a key in an exact space, at most once per request ID. Any
	// AllocSvr may send it, with Op.Epoch 0. The issued numbers run from the result's Floor+1 to
	// its Bound.
	OpAlloc OpKind = 6
	// OpAdvanceExact is like OpAdvance for a key in an exact space. The sender need not own the
	// key's section, and Op.Epoch and Op.Cur are 0.
	OpAdvanceExact OpKind = 7
	// OpPack stores Op.Packed as part number Op.Part of a section's parcel (see parcels.go).
	OpPack OpKind = 8
	// OpFetch returns a part of a packed section's parcel.
	OpFetch OpKind = 9
	// OpSpill releases the keys of a part that the new owner cannot load, and leaves the part empty.
	OpSpill OpKind = 10
	// OpAccept ends a handover: the new owner has loaded the parcel, and may serve the section. It
	// fails with RefusedCur unless the parcel still has Op.Keys counters.
	OpAccept OpKind = 11
	// OpDecline gives up a packed section, whose parcel then waits for another owner.
	OpDecline OpKind = 12
	// OpTakeOver reserves Op.Step numbers for every key of Op.Key.Space that a lost owner of the section
	// held (see grants.go).
	OpTakeOver OpKind = 13
)

// Op is one operation of a batch. Fields that a kind does not use are not
// encoded and must be zero.
type Op struct {
	Kind OpKind
	// IfNone makes OpAdvance fail with RefusedLower if the key may already have issued a number.
	IfNone bool
	// Issued makes OpAdvance treat the numbers up to Op.To as issued by another system, rather than
	// as a gap. If the key does not exist, it is created, even if Op.To is 0.
	Issued bool `since:"2"`
	// IfAbsent makes an advance fail with RefusedLower if the key exists. It is used together with
	// the Issued flag.
	IfAbsent bool `since:"2"`
	// Section is the section of an OpRelease, or of an operation on a parcel.
	Section terms.Section
	Epoch   terms.Epoch
	// Key is the key to operate on. It is unused by OpVacate and the operations on a section.
	Key terms.Key
	// Cur is the last number that the owner issued, or 0 if it does not have the key in memory.
	Cur terms.Seq
	// Step is how many numbers OpReserve reserves or OpAlloc issues. It is in [1, MaxSeq].
	Step terms.Seq
	// To is the value to which an advance sets the counter.
	To terms.Seq
	// Next is the session to which OpRelease hands the section, or 0 for none. The owner proposes
	// it, and the leader decides. A session that is unknown, draining or stopping counts as none.
	Next terms.SessionID
	// Move and Part identify the migration and the chunk of keys that an OpVacate applies to.
	// An operation that carries a part of a parcel has no chunk. It reuses Part for the index of that
	// part in the parcel, counted from 0.
	Move sets.MoveID
	Part sets.Part
	// ID is the request ID of an OpAlloc.
	ID [16]byte `since:"4"`
	// Packed is a part of a parcel, and Keys is the number of counters in the whole parcel.
	Packed string `since:"6"`
	Keys   uint64 `since:"6"`
}

// MovesVersion is the version of the migration protocol. It increases whenever a Set must support a
// new command to take part in migrations.
const MovesVersion = 2

// ImportMax is the maximum number of records in one Import.
const ImportMax = 4096

// SweepMax is the maximum number of keys in one Sweep.
const SweepMax = 4096

// AddSpace adds a space to the cluster, unless it exists. The Space.ID field is ignored.
type AddSpace struct{ Space terms.Space }

// PutMap updates this Set's cached copy of the map from key ranges to Sets, if the given one is
// newer. The directory Set holds the original, and rejects the command.
type PutMap struct{ Published sets.Published }

// These commands run on the source Set of a migration chunk. Each may arrive late, twice, or for a
// chunk that this Set has never seen.
type (
	// Freeze blocks changes to a key range, so that it can migrate. The Set then waits until every
	// AllocSvr has stopped serving those keys or has lost its session (see Outgoing.Waiting).
	Freeze struct {
		Move  sets.MoveID
		Part  sets.Part
		Range sets.Range
		To    string
	}
	// Thaw cancels the migration of a chunk of keys, so that the source Set serves them again.
	// Forced is true if the directory has aborted the chunk. Only a forced Thaw is accepted after
	// the chunk's Seal command or before its Freeze command. In the latter case, the Set rejects
	// the late Freeze.
	Thaw struct {
		Move   sets.MoveID
		Part   sets.Part
		Forced bool
	}
	// Seal is the source Set's promise not to serve a migration chunk's keys until the directory
	// commits or aborts the chunk.
	Seal struct {
		Move sets.MoveID
		Part sets.Part
	}
	// Drop removes a migrated range from the source Set. It is accepted only if the newest known
	// Set map assigns the range to the target Set.
	Drop struct {
		Move      sets.MoveID
		Part      sets.Part
		Published sets.Published
	}
)

// These commands run on the target Set of a migration chunk.
type (
	// Import stores records that are migrating into this Set. If a key already has a record, the
	// one with the higher counter is kept. Even an Import without records starts a new chunk.
	Import struct {
		Move    sets.MoveID
		Part    sets.Part
		Range   sets.Range
		From    string
		Records []KeyedRecord
		// Untouched is the initial value of the space's new counters in the source Set, which a restore
		// increases. The target Set must learn it before taking over the keys.
		Untouched terms.Seq
		// Exempt is the source Set's Recovery.Exempt.
		Exempt []terms.SpaceID `since:"10"`
	}
	// Activate makes the target Set the owner of a migrated range. It is accepted only if the
	// newest known Set map assigns the range to this Set.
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

// EndMove makes the Set forget all migrations with IDs up to the given one. All of them must have
// ended (see sets.Directory.EndedThrough).
type EndMove struct{ Move sets.MoveID }

// Sweep deletes the records of keys that have migrated away, or whose space is dropped. The whole
// command is rejected with RefusedRange if this Set owns or is importing any listed key.
type Sweep struct{ Keys []terms.Key }

// These commands call the corresponding methods of sets.Directory. If the method fails, the command
// is rejected with RefusedDirectory, and Reply.Detail gives the reason.
type (
	CreateSet struct {
		Name   string
		Stores []string
	}
	UpdateSet struct {
		Name     string
		Stores   []string
		Recovery string `since:"12"`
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
		// Next is the key range to migrate after this chunk, if any. Only log entries converted
		// from the old storage format 1 set it.
		Next sets.Range `since:"2"`
	}
	AbortMove struct {
		Move   sets.MoveID
		Reason string
		NowMS  int64
	}
)
