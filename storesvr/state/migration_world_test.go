package state_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// moveWorld is a single-threaded simulation of migrations between two Sets, each with one AllocSvr.
// Any migration command may be lost, delayed, duplicated or reordered. The coordinator keeps no
// state outside the directory, so it may die at any step, and AllocSvrs may die and lose their
// memory. The simulation records every issued number.
type moveWorld struct {
	intn   func(int) int
	index  uint64
	dir    *State
	sets   map[string]*State
	names  []string
	owners map[string]*setOwner
	flight []inFlightCommand
	keys   []terms.Key
	seen   map[terms.Key]*history
	// highestRead is the highest value that any Set has reported for each key.
	highestRead map[terms.Key]terms.Seq
	// Injected bugs. If "early" is set, the target Set serves keys before it owns them. If "lax" is
	// set, the check of the copied records compares only their counters.
	early, lax bool
	differs    map[chunkID]int
	moved      int
	// The total amount that restores have added to the counters.
	raised terms.Seq
	// The number of migrations that were aborted without an acknowledgment from the target Set.
	givenUp   int
	forgotten int
	// With tables, some restores exempt the space from their margin. exemptions counts those.
	tables     bool
	exemptions int
	listed     map[settling]bool
	wrong      error
}

type settling struct {
	set     string
	section terms.Section
	epoch   terms.Epoch
}

type setOwner struct {
	session terms.SessionID
	epoch   map[terms.Section]terms.Epoch
	seq     terms.BatchSeq
	cells   map[terms.Key]*cell
}

const moveSections = 2

// neverServed is a key for which no number is ever allocated.
var neverServed = uid(terms.BlockSize + 1)

func newMoveWorld(bugs Bugs, intn func(int) int) *moveWorld {
	w := &moveWorld{
		intn: intn, sets: map[string]*State{}, owners: map[string]*setOwner{}, seen: map[terms.Key]*history{}, highestRead: map[terms.Key]terms.Seq{}, listed: map[settling]bool{},
		names: []string{"a", "b"}, early: bugs.ActivateBeforeCommit, lax: bugs.KeepLeftovers, differs: map[chunkID]int{},
	}
	spaces := []terms.Space{{ID: 1, Name: "uid", Kind: terms.KindUID, MaxUID: 4*terms.BlockSize - 1}}
	for _, name := range w.names {
		s := New(NewMapKeys())
		g := Genesis{Cluster: "c", ClusterID: "id", Set: name, Sections: moveSections, Spaces: spaces}
		if name == "a" {
			g = g.OwningAll()
			w.dir = s
		}
		w.sets[name] = s
		w.apply(name, g)
		w.apply(name, SetVersion{Version: MaxVersion})
		s.Bugs = bugs
		w.register(name)
	}
	w.apply("a", CreateSet{Name: "b", Stores: []string{"b:1"}})
	for i := range uint64(4) {
		k := uid(i * terms.BlockSize)
		w.keys = append(w.keys, k)
		w.seen[k] = &history{issued: map[terms.Seq]bool{}}
	}
	return w
}

func (w *moveWorld) violated(format string, args ...any) {
	if w.wrong == nil {
		w.wrong = fmt.Errorf(format, args...)
	}
}

func (w *moveWorld) apply(set string, c Command) Reply {
	w.index++
	c, err := codec.DecodeCommand(codec.EncodeCommand(nil, c))
	if err != nil {
		panic(err)
	}
	return w.sets[set].Apply(w.index, c)
}

func (w *moveWorld) register(set string) {
	r := w.apply(set, Register{Node: set, Addr: "x"})
	m := &setOwner{session: r.Session.ID, epoch: map[terms.Section]terms.Epoch{}, cells: map[terms.Key]*cell{}}
	var as []Assignment
	for sec := range terms.Section(moveSections) {
		as = append(as, Assignment{Section: sec, To: m.session})
	}
	w.apply(set, Assign{Assignments: as})
	for _, o := range w.sets[set].Owned(m.session) {
		m.epoch[o.Section] = o.Epoch
	}
	w.owners[set] = m
}

func (w *moveWorld) run(steps int) {
	for range steps {
		w.step()
		for _, name := range w.names {
			if err := Check(w.sets[name]); err != nil {
				w.violated("set %s: %v", name, err)
			}
		}
		w.checkSingleOwner()
		w.checkMonotonicReads()
		if w.wrong != nil {
			return
		}
	}
}

func (w *moveWorld) checkSingleOwner() {
	for _, k := range w.keys {
		if w.sets["a"].AdmitKey(k) == OK && w.sets["b"].AdmitKey(k) == OK {
			w.violated("both sets serve %v", k)
		}
	}
}

func (w *moveWorld) checkMonotonicReads() {
	for _, k := range append(w.keys, neverServed) {
		for _, name := range w.names {
			if s := w.sets[name]; s.MaySpeak(k) {
				if v := s.Value(k); v < w.highestRead[k] {
					w.violated("key %v reads as %d in set %s, and read as %d before", k, v, name, w.highestRead[k])
				} else {
					w.highestRead[k] = v
				}
			}
		}
	}
}

func (w *moveWorld) step() {
	set := w.names[w.intn(2)]
	switch dice := w.intn(100); {
	case dice < 30:
		w.serve(set, w.keys[w.intn(len(w.keys))])
	case dice < 35:
		w.evict(set)
	case dice < 42:
		w.vacate(set)
	case dice < 44:
		w.die(set)
	case dice < 46:
		w.settleAll(set)
	case dice < 47:
		w.advance(set)
		if w.intn(3) == 0 {
			w.closeOrReopen(set)
		}
	case dice < 49:
		w.sweep(set)
	case dice < 51:
		w.thaw(set)
	case dice < 53:
		w.startMove()
	case dice < 54:
		w.resolve(set)
	case dice < 60:
		w.deliver()
	default:
		w.drive()
	}
}

// batch applies a batch from a Set's AllocSvr. It returns false if the batch is rejected or the
// reply is lost.
func (w *moveWorld) batch(set string, ops ...Op) ([]OpResult, bool) {
	m := w.owners[set]
	m.seq++
	r := w.apply(set, Batch{Session: m.session, Incarnation: 1, Seq: m.seq, Ops: ops})
	if r.Refusal != OK {
		w.violated("set %s: batch refused: %v", set, r.Refusal)
	}
	for i := range r.Results {
		if r.Results[i].Refusal == RefusedCur {
			w.violated("set %s: false alarm at %+v: %+v", set, ops[i], r.Results[i])
		}
	}
	return r.Results, r.Refusal == OK && w.intn(6) > 0
}

func (w *moveWorld) serve(set string, k terms.Key) {
	m := w.owners[set]
	c := m.cells[k]
	if c != nil && !c.closed && c.cur < c.max {
		c.cur++
		w.issued(set, k, c)
		return
	}
	cur := terms.Seq(0)
	if c != nil {
		cur = c.cur
	}
	sec := k.Section(moveSections)
	res, heard := w.batch(set, Op{Kind: OpReserve, Epoch: m.epoch[sec], Key: k, Cur: cur, Step: terms.Seq(1 + w.intn(5))})
	if !heard || res[0].Refusal != OK {
		return
	}
	// The simulated AllocSvr does not check which Set owns the key, so only the state machine
	// prevents it from serving a migrated key.
	if c == nil || c.closed {
		c = &cell{cur: cur}
		m.cells[k] = c
	}
	c.cur, c.max = max(c.cur, res[0].Floor), res[0].Bound
	if res[0].GapTo != 0 && res[0].GapTo == c.cur {
		c.gapFrom, c.gapTo = res[0].GapFrom, res[0].GapTo
	}
}

func (w *moveWorld) touch(set string, r sets.Range) {
	m := w.owners[set]
	for _, k := range w.keys {
		if m.cells[k] == nil && r.Contains(k.Space, k.Position()) {
			w.batch(set, Op{Kind: OpReserve, Epoch: m.epoch[k.Section(moveSections)], Key: k, Step: 5})
		}
	}
}

func (w *moveWorld) issued(set string, k terms.Key, c *cell) {
	h := w.seen[k]
	n := c.cur
	switch {
	case h.issued[n] || n <= h.last:
		w.violated("key %v: set %s issues %d after %d", k, set, n, h.last)
	case n != h.last+1 && (c.gapTo != n-1 || c.gapFrom > h.last+1):
		w.violated("key %v: %d after %d, and gap %d..%d does not declare it", k, n, h.last, c.gapFrom, c.gapTo)
	case h.last == 0 && n-1 <= h.excusable+w.raised:
	case n-h.last-1 > h.excusable:
		w.violated("key %v: set %s issues %d after %d, which loses more than the %d that faults excuse", k, set, n, h.last, h.excusable)
	}
	h.issued[n], h.last, h.excusable = true, n, 0
	c.gapFrom, c.gapTo = 0, 0
}

func (w *moveWorld) evict(set string) {
	m := w.owners[set]
	keys := slices.SortedFunc(maps.Keys(m.cells), terms.Key.Compare)
	if len(keys) == 0 {
		return
	}
	k := keys[w.intn(len(keys))]
	c := m.cells[k]
	c.closed = true
	res, heard := w.batch(set, Op{Kind: OpReleaseKey, Epoch: m.epoch[k.Section(moveSections)], Key: k, Cur: c.cur})
	if heard && (res[0].Refusal == OK || res[0].Refusal == RefusedRange) {
		delete(m.cells, k)
	}
}

func (w *moveWorld) closeOrReopen(set string) {
	s := w.sets[set]
	if s.Meta.Closed == "" {
		w.allowGap(set, 6)
		w.apply(set, Close{Reason: "r"})
		w.register(set)
		return
	}
	margin := terms.Seq(w.intn(4))
	w.allowGap(set, margin)
	w.raised += margin
	reopen := Reopen{Margin: margin}
	if w.tables {
		reopen.Margin++ // The stores accept no margin of 0.
		w.allowGap(set, 1)
		w.raised++
		if w.intn(2) == 0 && w.takeFromTable(s) {
			reopen.Exempt = &[]terms.SpaceID{neverServed.Space}
			w.exemptions++
		}
	}
	w.apply(set, reopen)
}

func (w *moveWorld) allowGap(set string, numbers terms.Seq) {
	coming := func(k terms.Key) bool {
		for _, in := range w.sets[set].Meta.In {
			if in.Range.Contains(k.Space, k.Position()) {
				return true
			}
		}
		return false
	}
	for k := range w.seen {
		if w.sets[set].Owns(k) || coming(k) {
			w.seen[k].excusable += numbers
		}
	}
}

// vacate makes the Set's AllocSvr stop serving the migrating keys and report their final values.
// Sometimes it reports twice.
func (w *moveWorld) vacate(set string) {
	s, m := w.sets[set], w.owners[set]
	for _, id := range slices.Sorted(maps.Keys(s.Meta.Out)) {
		o := s.Meta.Out[id]
		if o.Phase != OutFrozen || !slices.Contains(o.Waiting, m.session) && w.intn(3) > 0 {
			continue
		}
		var ops []Op
		var back []terms.Key
		for _, k := range slices.SortedFunc(maps.Keys(m.cells), terms.Key.Compare) {
			if o.Range.Contains(k.Space, k.Position()) {
				m.cells[k].closed = true
				back = append(back, k)
				ops = append(ops, Op{Kind: OpReleaseKey, Epoch: m.epoch[k.Section(moveSections)], Key: k, Cur: m.cells[k].cur})
			}
		}
		ops = append(ops, Op{Kind: OpVacate, Move: o.Move, Part: o.Part})
		if _, heard := w.batch(set, ops...); heard {
			for _, k := range back {
				delete(m.cells, k)
			}
		}
		if w.intn(8) == 0 {
			w.die(set)
			return
		}
	}
}

// die simulates the loss of the machine that runs a Set's AllocSvr, and registers a replacement.
func (w *moveWorld) die(set string) {
	m := w.owners[set]
	w.allowGap(set, 6)
	w.apply(set, Expire{Session: m.session, Incarnation: 1})
	w.register(set)
}

// settleAll simulates the cleanup after AllocSvr crashes, which turns reserved numbers into gaps.
func (w *moveWorld) settleAll(set string) {
	for sec := range terms.Section(moveSections) {
		for _, e := range w.sets[set].Meta.Sections[sec].Unclean {
			at := settling{set, sec, e}
			if w.listed[at] && w.intn(2) == 0 {
				w.apply(set, Settle{Section: sec, Epoch: e, Done: true})
				continue
			}
			w.apply(set, Settle{Section: sec, Epoch: e, Keys: w.keys})
			w.listed[at] = true
		}
	}
}

func (w *moveWorld) advance(set string) {
	k, m := w.keys[w.intn(len(w.keys))], w.owners[set]
	c := m.cells[k]
	if c == nil {
		c = &cell{}
	}
	c.closed = true
	now := max(c.cur, w.sets[set].Value(k))
	op := Op{Kind: OpAdvance, Epoch: m.epoch[k.Section(moveSections)], Key: k, Cur: c.cur, To: now + 2}
	res, heard := w.batch(set, op)
	if res[0].Refusal != OK {
		return
	}
	w.seen[k].excusable += 2
	if heard {
		delete(m.cells, k)
	}
}

func (w *moveWorld) sweep(set string) { w.apply(set, Sweep{Keys: w.keys[w.intn(len(w.keys)):][:1]}) }

func (w *moveWorld) thaw(set string) {
	for _, id := range slices.Sorted(maps.Keys(w.sets[set].Meta.Out)) {
		o := w.sets[set].Meta.Out[id]
		w.post(set, Thaw{Move: id, Part: o.Part})
	}
}

func movesOf(seed uint64, bugs Bugs) *moveWorld {
	return newMoveWorld(bugs, testenv.Rand(seed, 4).IntN)
}

func TestRandomizedMigrationsIssueUniqueOrderedNumbers(t *testing.T) {
	testenv.Slow(t)
	issued, moved, givenUp, forgotten := 0, 0, 0, 0
	for seed := range uint64(150) {
		w := movesOf(seed, Bugs{})
		w.run(1500)
		if w.wrong != nil {
			t.Fatalf("seed %d: %v", seed, w.wrong)
		}
		if s := w.stuckImports(); len(s) > 0 || w.wrong != nil {
			t.Fatalf("seed %d: part of a move that is over stands still: %v %v", seed, s, w.wrong)
		}
		givenUp += w.givenUp
		forgotten += w.forgotten
		moved += w.moved
		for _, h := range w.seen {
			issued += len(h.issued)
		}
	}
	t.Logf("%d numbers issued, %d parts moved, %d targets given up, %d of them forgotten", issued, moved, givenUp, forgotten)
	if issued < 5000 || moved < 500 || forgotten < 3 {
		t.Errorf("only %d numbers issued, %d parts moved and %d targets given up and forgotten: too little to show anything", issued, moved, forgotten)
	}
}

func TestSimulationDetectsEachDisabledMigrationSafeguard(t *testing.T) {
	testenv.Long(t)
	for name, bugs := range map[string]Bugs{
		"fence of ranges":      {ReserveOutsideRanges: true},
		"seal binds":           {ThawAfterSeal: true},
		"seal waits":           {SealWhileWaiting: true},
		"parts are fenced":     {ImportStalePart: true},
		"proof of commit":      {ActivateBeforeCommit: true},
		"joins keep the newer": {OverwriteFloors: true},
		"leftovers are void":   {KeepLeftovers: true},
		"leftovers stay old":   {SettleLeftovers: true},
		"vacated stays clean":  {ForgetVacated: true},
		"raised once":          {AddMarginToImports: true},
		"untouched keys":       {ForgetUntouched: true},
	} {
		t.Run(name, func(t *testing.T) {
			const seeds = 3000
			for seed := range uint64(seeds) {
				w := movesOf(seed, bugs)
				w.run(1500)
				if w.wrong != nil {
					t.Logf("seed %d: %v", seed, w.wrong)
					return
				}
			}
			t.Errorf("%d clusters did without", seeds)
		})
	}
}
