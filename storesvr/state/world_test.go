package state_test

import (
	"fmt"
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	. "github.com/seqsvr/seqsvr/storesvr/state"
)

// The world type is a single-threaded simulation of a small cluster. Its network delays, drops,
// duplicates and reorders batches, and its processes and machines crash. It records every issued
// number to detect violations. All randomness comes from the intn function.
type world struct {
	s      *State
	index  uint64
	intn   func(n int) int
	nodes  []*node
	flight []message
	// A node's batch times out with probability 1/timeoutOdds per step. Lower values put more
	// batches in flight.
	timeoutOdds int
	// Saved copies of the stores' and AllocSvrs' state, which may be restored later. The rewound
	// flag is set once the stores have been rolled back.
	stores       []storeCopy
	rewound      bool
	arenas       []arenaCopy
	seen         map[terms.Key]*history
	keys         []terms.Key
	wrong, alarm error
}

// history holds the numbers that clients have received for one key.
type history struct {
	issued map[terms.Seq]bool
	last   terms.Seq
	// How many numbers the key may skip next, given the faults injected so far.
	excusable terms.Seq
}

// node is a simulated AllocSvr machine. Its process is running if the alive flag is set.
type node struct {
	name  string
	alive bool
	// leased is set while the node may serve. The leader expires a session only after its lease has
	// ended.
	leased bool
	seq    terms.BatchSeq
	// The number of the batch whose reply the node is waiting for, or 0.
	awaits terms.BatchSeq
	arena  arena
}

type storeCopy struct {
	keys *MapKeys
	meta Meta
}

type arenaCopy struct {
	of *node
	arena
}

type message struct {
	from *node
	c    Command
}

// An arena models an AllocSvr's shared memory, which survives a process crash.
type arena struct {
	session     terms.SessionID
	incarnation terms.Incarnation
	// The numbers of the last batch sent and of the last batch answered.
	sent, acked terms.BatchSeq
	sections    map[terms.Section]*holding
	cells       map[terms.Key]*cell
}

type holding struct {
	epoch  terms.Epoch
	closed bool
}

type cell struct {
	cur, max       terms.Seq
	closed, wanted bool
	// The target value of a pending advance, or 0 if there is none.
	to             terms.Seq
	gapFrom, gapTo terms.Seq
}

const (
	worldSections = 2
	worldStepMax  = 10
)

func newWorld(bugs Bugs, intn func(int) int) *world {
	w := &world{s: New(NewMapKeys()), intn: intn, seen: map[terms.Key]*history{}}
	w.apply(Genesis{Cluster: "c", ClusterID: "id", Set: "s", Sections: worldSections, Spaces: terms.DefaultSpaces()}.OwningAll())
	w.s.Bugs = bugs
	w.timeoutOdds = 2 + 6*intn(2)
	for i := range uint64(4) {
		k := uid(i << (terms.BlockShift - 1)) // two keys per section
		w.keys = append(w.keys, k)
		w.seen[k] = &history{issued: map[terms.Seq]bool{}}
	}
	for i := range 3 {
		w.nodes = append(w.nodes, &node{name: fmt.Sprint("n", i)})
	}
	return w
}

func (w *world) apply(c Command) Reply {
	w.index++
	return w.s.Apply(w.index, c)
}

func (w *world) violated(format string, args ...any) {
	if w.wrong == nil {
		w.wrong = fmt.Errorf(format, args...)
	}
}

func (w *world) run(steps int) {
	for range steps {
		w.step()
		if w.wrong != nil {
			return
		}
	}
}

func (w *world) step() {
	n := w.nodes[w.intn(len(w.nodes))]
	switch dice := w.intn(100); {
	case dice < 33:
		w.issue(w.keys[w.intn(len(w.keys))])
	case dice < 50:
		w.send(n)
	case dice < 75:
		if w.intn(w.timeoutOdds) == 0 {
			n.awaits = 0 // the node times out waiting for its batch
		} else {
			w.deliver()
		}
	case dice < 83:
		w.evict(n)
	case dice < 85:
		w.revoke(n)
	case dice < 88:
		w.assign()
	case dice < 89:
		w.expire()
	case dice < 90:
		w.settle(terms.Section(w.intn(worldSections)))
	case dice < 95:
		n.alive, n.leased = false, false // the process dies
		if w.intn(4) > 0 {
			w.start(n)
		}
	case dice < 97:
		w.start(n)
	case dice < 99:
		w.heartbeat(n)
	default:
		w.rare(n)
		w.disaster()
	}
}

func (w *world) rare(n *node) {
	switch w.intn(4) {
	case 0:
		n.alive, n.leased, n.arena = false, false, arena{} // the machine dies
	case 1:
		n.leased = false // the process pauses until its lease expires
	default:
		w.operator()
	}
}

// issue simulates a client's request for a number. It is sent to every node that believes that it
// owns the key.
func (w *world) issue(k terms.Key) {
	for _, n := range w.nodes {
		if h := n.arena.sections[k.Section(worldSections)]; n.alive && n.leased && h != nil && !h.closed {
			w.serve(n, k)
		}
	}
}

func (w *world) serve(n *node, k terms.Key) {
	c := n.arena.cells[k]
	if c == nil {
		n.arena.cells[k] = &cell{closed: true, wanted: true}
		return
	}
	if c.closed || c.cur == c.max {
		c.wanted = true
		return
	}
	c.wanted = c.wanted || c.max-c.cur < 3
	c.cur++
	w.issued(k, c.cur, c.gapFrom, c.gapTo)
	c.gapFrom, c.gapTo = 0, 0
}

// issued records a newly issued number. It verifies that the number is unique and in order,
// and that any skipped numbers were reported.
func (w *world) issued(k terms.Key, n, gapFrom, gapTo terms.Seq) {
	h := w.seen[k]
	switch {
	case h.issued[n]:
		w.violated("key %v: %d issued twice", k, n)
	case n < h.last:
		w.violated("key %v: %d issued after %d", k, n, h.last)
	case gapTo != 0 && gapTo != n-1:
		w.violated("key %v: %d comes with gap %d..%d, which does not end before it", k, n, gapFrom, gapTo)
	case n != h.last+1 && (gapTo == 0 || gapFrom > h.last+1):
		w.violated("key %v: %d after %d, and gap %d..%d does not declare it", k, n, h.last, gapFrom, gapTo)
	case n-h.last-1 > h.excusable:
		w.violated("key %v: %d after %d loses more than the %d that faults excuse", k, n, h.last, h.excusable)
	}
	h.issued[n] = true
	h.last, h.excusable = max(h.last, n), 0
}

func (w *world) send(n *node) {
	if !n.alive || n.awaits != 0 {
		return
	}
	var ops []Op
	for _, k := range slices.SortedFunc(maps.Keys(n.arena.cells), terms.Key.Compare) {
		c, h := n.arena.cells[k], n.arena.sections[k.Section(worldSections)]
		switch {
		case h == nil:
		case c.to != 0 && !h.closed:
			ops = append(ops, Op{Kind: OpAdvance, Epoch: h.epoch, Key: k, Cur: c.cur, To: c.to, IfNone: w.intn(4) == 0})
		case h.closed || c.closed && !c.wanted:
			if c.max == 0 {
				continue
			}
			ops = append(ops, Op{Kind: OpReleaseKey, Epoch: h.epoch, Key: k, Cur: c.cur})
		case c.wanted:
			step := terms.Seq(1 + w.intn(worldStepMax))
			ops = append(ops, Op{Kind: OpReserve, Epoch: h.epoch, Key: k, Cur: c.cur, Step: step})
		}
	}
	for _, sec := range slices.Sorted(maps.Keys(n.arena.sections)) {
		if h := n.arena.sections[sec]; h.closed {
			next := w.nodes[w.intn(len(w.nodes))].arena.session
			ops = append(ops, Op{Kind: OpRelease, Epoch: h.epoch, Section: sec, Next: next})
		}
	}
	if len(ops) == 0 {
		return
	}
	n.seq++
	n.awaits, n.arena.sent = n.seq, max(n.arena.sent, n.seq)
	w.flight = append(w.flight, message{n, Batch{
		Session: n.arena.session, Incarnation: n.arena.incarnation, Seq: n.seq, Acked: n.arena.acked, Ops: ops,
	}})
}

// deliver applies a random in-flight command. It may also duplicate the command, drop it, or drop
// the reply.
func (w *world) deliver() {
	if len(w.flight) == 0 {
		return
	}
	i := w.intn(len(w.flight))
	from, c := w.flight[i].from, w.flight[i].c
	if w.intn(4) > 0 || len(w.flight) > 8 {
		w.flight = slices.Delete(w.flight, i, i+1)
	}
	if w.intn(8) == 0 || !w.sessionMatches(from) {
		return
	}
	b, isBatch := c.(Batch)
	if !isBatch {
		w.apply(c)
		return // nobody waits for the reply to a delayed Resume command
	}
	before := map[terms.Key]terms.Seq{}
	for _, op := range b.Ops {
		before[op.Key] = max(w.s.Value(op.Key), op.Cur)
	}
	reply := w.apply(c)
	for i := range reply.Results {
		if op := &b.Ops[i]; op.Kind == OpAdvance && reply.Results[i].Refusal == OK && op.To > before[op.Key] {
			w.seen[op.Key].excusable += op.To - before[op.Key]
		}
	}
	lost := w.intn(5) == 0
	a := &from.arena
	if from.alive && a.session == b.Session && a.incarnation == b.Incarnation && from.awaits == b.Seq && !lost {
		from.awaits = 0
		w.answered(from, b, reply)
	}
}

// sessionMatches models the leader's check that a session ID belongs to the node that uses it.
// After a rollback, the stores may assign the same ID to another node.
func (w *world) sessionMatches(n *node) bool {
	ses := w.s.Meta.Sessions[n.arena.session]
	return ses == nil || ses.Node == n.name
}

func (w *world) answered(n *node, b Batch, reply Reply) {
	switch reply.Refusal {
	case OK:
		n.arena.acked = max(n.arena.acked, b.Seq)
	case RefusedSession, RefusedOldStore: // the session has ended, so the node registers again
		n.arena, n.leased = arena{}, false
		w.start(n)
		return
	case RefusedIncarnation:
		w.resume(n)
		return
	default:
		return
	}
	for i, op := range b.Ops {
		res := reply.Results[i]
		if res.Refusal == RefusedCur {
			w.alarm = fmt.Errorf("%+v refused: %+v", op, res)
			n.alive, n.leased, n.arena = false, false, arena{}
			return
		}
		c := n.arena.cells[op.Key]
		h := n.arena.sections[op.Key.Section(worldSections)]
		switch {
		case op.Kind == OpRelease:
			if res.Refusal == OK || res.Refusal == RefusedNotOwner || res.Refusal == RefusedEpoch {
				n.forget(op.Section)
			}
		case op.Kind == OpAdvance && c != nil && h != nil && h.epoch == op.Epoch && (res.Refusal == OK || res.Refusal == RefusedLower):
			delete(n.arena.cells, op.Key)
		case res.Refusal != OK || c == nil || h == nil || h.epoch != op.Epoch:
		case op.Kind == OpReleaseKey:
			if !h.closed && !c.wanted {
				delete(n.arena.cells, op.Key)
			}
		case op.Kind == OpReserve && !h.closed:
			if c.closed {
				c.to = 0
				c.max = 0
			}
			c.cur, c.max = max(c.cur, res.Floor), max(c.max, res.Bound)
			c.closed, c.wanted = false, false
			if res.GapTo == c.cur {
				c.gapFrom, c.gapTo = res.GapFrom, res.GapTo
			}
		}
	}
}

func (n *node) forget(sec terms.Section) {
	delete(n.arena.sections, sec)
	maps.DeleteFunc(n.arena.cells, func(k terms.Key, _ *cell) bool { return k.Section(worldSections) == sec })
}

func (w *world) evict(n *node) {
	k := w.keys[w.intn(len(w.keys))]
	if c := n.arena.cells[k]; n.alive && c != nil && !c.closed {
		c.closed, c.wanted = true, false
	}
}

func (w *world) revoke(n *node) {
	if h := n.arena.sections[terms.Section(w.intn(worldSections))]; n.alive && h != nil {
		h.closed = true
	}
}

func (w *world) heartbeat(n *node) {
	if !n.alive {
		return
	}
	if w.s.Meta.Sessions[n.arena.session] == nil || !w.sessionMatches(n) {
		n.arena, n.leased = arena{}, false
		w.start(n)
		return
	}
	n.leased = true
	for sec, h := range n.arena.sections {
		if st := w.s.Meta.Sections[sec]; st.Owner != n.arena.session || st.Epoch != h.epoch {
			n.forget(sec)
		}
	}
	for _, o := range w.s.Owned(n.arena.session) {
		if n.arena.sections[o.Section] == nil {
			n.arena.sections[o.Section] = &holding{epoch: o.Epoch}
		}
	}
}

// start simulates a process start, which resumes the node's previous session or registers a new
// one.
func (w *world) start(n *node) {
	if n.alive && n.arena.session != 0 {
		return
	}
	n.alive = true
	if n.arena.session != 0 && w.resume(n) {
		return
	}
	r := w.apply(Register{Node: n.name, Addr: "x"})
	n.awaits, n.seq = 0, 0
	n.arena = arena{
		session: r.Session.ID, incarnation: 1,
		sections: map[terms.Section]*holding{}, cells: map[terms.Key]*cell{},
	}
	w.heartbeat(n)
}

func (w *world) resume(n *node) bool {
	c := Resume{Session: n.arena.session, From: n.arena.incarnation, Addr: "x", Acked: n.arena.acked, Sent: n.arena.sent}
	if !w.sessionMatches(n) {
		return false
	}
	if w.intn(8) == 0 {
		w.flight = append(w.flight, message{n, c})
	}
	r := w.apply(c)
	switch r.Refusal {
	case OK:
	case RefusedSession, RefusedOldStore, RefusedOldArena:
		return false
	case RefusedIncarnation:
		if w.rewound {
			return false
		}
		fallthrough
	default:
		w.alarm = fmt.Errorf("%+v refused with the session at %+v", c, r.Session)
		return false
	}
	if w.intn(6) == 0 {
		n.alive, n.leased = false, false
		return true
	}
	n.awaits = 0
	n.arena.incarnation, n.seq = r.Session.Incarnation, r.Session.LastBatch
	w.heartbeat(n)
	return true
}

func (w *world) assign() {
	var as []Assignment
	for sec := range terms.Section(worldSections) {
		as = append(as, Assignment{Section: sec, To: w.nodes[w.intn(len(w.nodes))].arena.session})
	}
	w.apply(Assign{Assignments: as})
	for _, n := range w.nodes {
		if n.leased {
			w.heartbeat(n)
		}
	}
}

func (w *world) expire() {
	serving := map[terms.SessionID]bool{}
	for _, n := range w.nodes {
		serving[n.arena.session] = serving[n.arena.session] || n.leased
	}
	for _, id := range slices.Sorted(maps.Keys(w.s.Meta.Sessions)) {
		if serving[id] || w.intn(2) == 0 {
			continue
		}
		for _, o := range w.s.Owned(id) {
			for _, k := range w.keys {
				if k.Section(worldSections) == o.Section {
					w.seen[k].excusable += worldStepMax
				}
			}
		}
		w.apply(Expire{Session: id, Incarnation: w.s.Meta.Sessions[id].Incarnation})
	}
}

func (w *world) settle(sec terms.Section) {
	unclean := w.s.Meta.Sections[sec].Unclean
	if len(unclean) == 0 {
		return
	}
	cmd := Settle{Section: sec, Epoch: unclean[w.intn(len(unclean))]}
	for _, k := range w.keys {
		if k.Section(worldSections) == sec && w.intn(4) > 0 {
			cmd.Keys = append(cmd.Keys, k)
		}
	}
	w.apply(cmd)
	if w.intn(2) == 0 {
		cmd.Keys, cmd.Done = w.keys, true
		w.apply(cmd)
	}
}

func (w *world) advance(k terms.Key) {
	for _, n := range w.nodes {
		if h := n.arena.sections[k.Section(worldSections)]; !n.alive || h == nil || h.closed {
			continue
		}
		c := n.arena.cells[k]
		if c == nil {
			c = &cell{}
			n.arena.cells[k] = c
		}
		c.closed, c.wanted, c.to = true, false, 1+max(w.seen[k].last, 2)-2+terms.Seq(w.intn(5))
	}
}

func (w *world) operator() {
	k := w.keys[w.intn(len(w.keys))]
	switch w.intn(4) {
	case 0:
		w.advance(k)
	case 1:
		w.apply(SetDraining{Node: w.nodes[w.intn(len(w.nodes))].name, Draining: w.intn(4) == 0})
	case 2, 3:
		// If an AllocSvr does not have a key in memory, the stores answer reads of that key.
		n := w.nodes[w.intn(len(w.nodes))]
		h := n.arena.sections[k.Section(worldSections)]
		if !n.alive || !n.leased || h == nil || h.closed || n.arena.cells[k] != nil || !w.s.MaySpeak(k) {
			return
		}
		if v := w.s.Value(k); v < w.seen[k].last {
			w.violated("key %v reads as %d, but %d was issued", k, v, w.seen[k].last)
		}
	}
}
