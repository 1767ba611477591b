package state

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// Command is one entry of the Raft log.
type Command interface {
	// apply changes the state, or says why not. What else there is to answer goes into rep.
	apply(s *State, index uint64, rep *Reply) Refusal
}

// Genesis founds the Set; it is the first command and refused later.
type Genesis struct {
	Cluster   string
	ClusterID string
	Set       string
	Sections  uint32
	Spaces    []terms.Space
	// Directory: this Set has the directory of the cluster, and so founds it.
	Directory bool
	// Ranges that the Set owns from the start, in normal form: everything in the
	// directory Set (see OwningAll), nothing in any other, or two Sets would own it.
	Ranges []sets.Range
	// Founding is a random id of this Set's life.
	// A Set that is founded anew gets another, though the cluster's id may be the same.
	Founding string
	// Key is the secret that the passes of sessions are made of. Only the stores know it.
	Key string
	// Closed founds the Set closed, for this reason; empty: open.
	Closed string
	// Lease is the first length of leases; 0: not known.
	Lease time.Duration
}

// OwningAll is the genesis of a cluster: that of its directory Set, which owns
// everything until some of it is moved.
func (g Genesis) OwningAll() Genesis {
	g.Directory = true
	g.Ranges = sets.WholeSpaces(g.Spaces)
	return g
}

// PutStore records how a StoreSvr is reached; DropStore forgets it.
type (
	PutStore  struct{ Node StoreNode }
	DropStore struct{ ID string }
)

// Register makes a new session with incarnation 1.
type Register struct {
	Node, Addr, RedisAddr, HTTPAddr, Version string
}

// Resume continues a session after its process died, or lost its stream, as the
// next incarnation. Every batch of an older one is refused from then on. Refused
// when the session is unknown or expired, and when a batch of an incarnation
// after From was applied: then the sender's arena is stale. (That none was means
// that the replies to earlier resumptions got lost.)
type Resume struct {
	Session                            terms.SessionID
	From                               terms.Incarnation
	Addr, RedisAddr, HTTPAddr, Version string
	// Acked is the last batch of the session whose answer the process has, Sent the last
	// that may have left it, both as its arena notes them; 0 and 0: it does not say.
	// What was applied lies between them, or one of the two memories is an old copy:
	// the arena (RefusedOldArena), or this state, which then closes (RefusedOldStore).
	Acked, Sent terms.BatchSeq
}

// Expire is the leader's verdict that the lease of this incarnation ran out.
// The session ends; the present epochs of its sections become unclean.
// Refused if the session has resumed since (another incarnation).
type Expire struct {
	Session     terms.SessionID
	Incarnation terms.Incarnation
}

// Leave marks a session as leaving (Done false), or ends one that owns nothing
// (Done true; refused while it owns a section). A leaving session that resumes
// is not leaving any more: the process that asked is dead.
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

// Assign gives unowned sections to sessions, each with Epoch+1. An assignment
// of an owned section, or to a session that is unknown, leaving or on a
// draining node, is skipped; the reply lists which took effect.
type Assign struct{ Assignments []Assignment }

// SetDraining makes a node give all its sections away, or undoes it.
type SetDraining struct {
	Node     string
	Draining bool
}

// Settle ends the risk of an unclean epoch: each listed key whose record is
// still of that epoch gets its hole declared (Floor = Bound). Done removes the
// epoch from the unclean list; the sender must have scanned the whole section
// in a state that has the epoch unclean (a record never joins a past epoch, so
// any such scan is complete). Refused with RefusedHeld while the epoch is
// owned, with RefusedEpoch when it is not unclean (any more).
type Settle struct {
	Section terms.Section
	Epoch   terms.Epoch
	Keys    []terms.Key
	Done    bool
}

// Close stops the Set: all sessions end, and OpExtend is refused (RefusedClosed) until
// it is reopened. Owners stop at the latest when their leases do.
type Close struct{ Reason string }

// Reopen opens a closed Set and raises every counter by Margin, which must be more than
// any key may have been issued that this state does not know. Whoever proposes it has
// waited until no lease of before the Close can be left. Refused when the Set is open (RefusedOpen).
type Reopen struct {
	Margin terms.Seq
	// Restores are times to add to Meta.Recovery. If set, the cutover fence is not raised.
	// The pointer keeps Reopen comparable.
	Restores *[]int64 `since:"3"`
}

// SetLease changes how long leases are. SettleLease says that none of another length is
// out any more; it is refused (RefusedLease) if TTL is not the present length.
type (
	SetLease    struct{ TTL time.Duration }
	SettleLease struct{ TTL time.Duration }
)

// Compare changes nothing. It names a page of at most Limit keys after a key, which all stores
// compare as it is after this very entry.
type Compare struct {
	After terms.Key
	Limit uint32
}

func (Compare) apply(*State, uint64, *Reply) Refusal { return OK }

// Batch is an AllocSvr's group of operations under one fence.
type Batch struct {
	Session     terms.SessionID
	Incarnation terms.Incarnation
	// Seq grows with each batch of a session, also across incarnations. A batch
	// not above the last applied one is ignored (it is a delayed copy).
	Seq terms.BatchSeq
	// Acked is as in Resume; 0: the sender does not say, or has no answer yet.
	Acked terms.BatchSeq
	Ops   []Op
}

// OpKind selects what an Op does.
type OpKind uint8

const (
	// OpExtend acquires a key or raises its bound; the one way to get numbers.
	OpExtend OpKind = 1
	// OpReturn hands one key back: Floor = Bound = Cur, Epoch = 0.
	OpReturn OpKind = 2
	// OpRelease is the last step of handing a section back: it marks the epoch
	// clean and frees the section, or assigns it to Next. The keys themselves
	// went before it as OpReturn ops, in the same batch or earlier ones. It is
	// refused with RefusedCur when a return of the section was so refused in the
	// same batch: a hand-back that cannot be trusted must not end cleanly.
	OpRelease OpKind = 3
	// OpVacate says that the session has closed a frozen part and handed back every
	// key of it that it knew of, in whichever sections; those went before it as
	// OpReturn ops, in the same batch or earlier ones. It is of the whole session:
	// Epoch is 0. Refused with RefusedOldPart unless that very part is frozen (or
	// sealed), and with RefusedCur as OpRelease is.
	OpVacate OpKind = 4
	// OpAdvance raises a key to To and never lowers it. If the sender holds the key, it
	// is handed back at Cur first, as by OpReturn. The jump is declared in the ledger, and
	// is the result's hole. The result has the key's value in Floor; with RefusedLower it
	// was there already, or beyond, and has been handed back all the same. Allowed while
	// the Set is closed.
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
	// IfNone of an advance: only if no number may have been issued (else RefusedLower).
	IfNone bool
	// Issued of an advance: another system issued the numbers up to To, so they are not a gap.
	// It creates a key that does not exist, also with To 0.
	Issued bool `since:"2"`
	// IfAbsent of such an advance: only if the key does not exist (else RefusedLower).
	IfAbsent bool `since:"2"`
	// Section of a release.
	Section terms.Section
	Epoch   terms.Epoch
	// Key of an extend, return or advance.
	Key terms.Key
	// Cur is the last number that the owner issued (0: it has none in memory).
	Cur terms.Seq
	// Step of an extend: how many numbers beyond the new floor are wanted, in [1, MaxSeq].
	Step terms.Seq
	// To is the number that an advance makes the last one issued.
	To terms.Seq
	// Next owner of a released section, filled in by the leader; 0 for none. One
	// that may not get sections (see Assign) counts as none.
	Next terms.SessionID
	// Move and Part that are vacated.
	Move sets.MoveID
	Part sets.Part
	// ID is the request ID of an OpAlloc.
	ID [16]byte `since:"4"`
}

// MovesVersion grows when a Set must know another command of moves to take part in
// one.
const MovesVersion = 2

// ImportMax is the most records of one Import.
const ImportMax = 4096

// SweepMax is the most keys of one Sweep.
const SweepMax = 4096

// AddSpace gives the cluster another space; its id is not looked at. One that is there
// already changes nothing.
type AddSpace struct{ Space terms.Space }

// PutMap caches a newer map. An older one, or the same, changes nothing. The
// directory Set refuses it (RefusedDirectory): it has the original.
type PutMap struct{ Published sets.Published }

// The source's side of a part. Every command may come late, twice, or for a part
// that was never heard of here.
type (
	// Freeze stops everything in a range that this Set owns: whoever owns a section
	// then is in Waiting until it has vacated the range, or its session has ended.
	Freeze struct {
		Move  sets.MoveID
		Part  sets.Part
		Range sets.Range
		To    string
	}
	// Thaw lets the range be served here again. Without Forced it is the source's
	// own decision, and refused once the part is sealed (RefusedSealed); Forced is
	// the directory's verdict that the part was aborted. A part that was never
	// frozen here never will be.
	Thaw struct {
		Move   sets.MoveID
		Part   sets.Part
		Forced bool
	}
	// Seal gives up the right to thaw without the directory.
	Seal struct {
		Move sets.MoveID
		Part sets.Part
	}
	// Drop gives the range away. Published (or the map that is cached here) must
	// say that it is another Set's.
	Drop struct {
		Move      sets.MoveID
		Part      sets.Part
		Published sets.Published
	}
)

// The target's side of a part.
type (
	// Import takes records of a range that this Set does not own: of each key the
	// higher floor wins, with its ledger. The first one of a part opens it; it may
	// have no records.
	Import struct {
		Move    sets.MoveID
		Part    sets.Part
		Range   sets.Range
		From    string
		Records []KeyedRecord
		// Untouched is where keys of the range stand that have no record: the source's
		// Meta.Untouched, read no earlier than what was compared last.
		Untouched terms.Seq
	}
	// Activate makes the range this Set's own. Published (or the map that is cached
	// here) must say that it is: no other proof of the commit is taken.
	Activate struct {
		Move      sets.MoveID
		Part      sets.Part
		Published sets.Published
	}
	// Discard ends a part that was aborted. One that was never opened here never will be.
	Discard struct {
		Move sets.MoveID
		Part sets.Part
	}
)

// EndMove forgets all moves up to Move: the directory says that they are over.
// (It is sets.Directory.EndedThrough, so not always the move that ended last.)
type EndMove struct{ Move sets.MoveID }

// Sweep forgets keys that are neither in own ranges nor in importing ones, and
// is refused whole (RefusedRange) if one is.
type Sweep struct{ Keys []terms.Key }

// The directory's commands are methods of sets.Directory; their refusals are
// RefusedDirectory, with the text in Reply.Detail.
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
		// Next also opens the following part. Only logs converted from store format 1 set it.
		Next sets.Range `since:"2"`
	}
	AbortMove struct {
		Move   sets.MoveID
		Reason string
		NowMS  int64
	}
)
