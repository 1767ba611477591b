package storesvr

import (
	"context"
	"errors"
	"io"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// pipe is an in-memory session stream that implements seqpb.Store_SessionServer.
type pipe struct {
	ctx    context.Context
	cancel context.CancelFunc
	up     chan *seqpb.SessionUp
	down   chan *seqpb.SessionDown
	err    chan error
}

func dialSession(n *Node) *pipe { return dialSessionAs(n, access.Caller{}) }

func dialSessionAs(n *Node, c access.Caller) *pipe {
	p := &pipe{up: make(chan *seqpb.SessionUp, 16), down: make(chan *seqpb.SessionDown, 16), err: make(chan error, 1)}
	p.ctx, p.cancel = context.WithCancel(access.With(context.Background(), c))
	go func() {
		err := n.leader.Session(p)
		p.err <- err
		close(p.down)
		p.cancel()
	}()
	return p
}

func (p *pipe) Context() context.Context { return p.ctx }
func (p *pipe) Recv() (*seqpb.SessionUp, error) {
	select {
	case m := <-p.up:
		return m, nil
	case <-p.ctx.Done():
		return nil, io.EOF
	}
}
func (p *pipe) Send(m *seqpb.SessionDown) error {
	select {
	case p.down <- m:
		return nil
	case <-p.ctx.Done():
		return io.EOF
	}
}

// alloc is a fake AllocSvr. It sends heartbeats, immediately releases revoked sections, and records
// the messages that it receives.
type alloc struct {
	t    *testing.T
	node string
	pipe *pipe
	seq  terms.BatchSeq
	lead func() *Node

	mu             sync.Mutex
	welcome        *seqpb.Welcome
	directive      *seqpb.Directive
	routes         *seqpb.RouteTable
	refusal        *seqpb.Refusal
	goodbye        bool
	heldKeys       []*seqpb.KeyRef
	acked          uint64
	sent           uint64
	holds          map[terms.Key]terms.Seq
	quiet          bool // suppresses heartbeats
	keep           bool // ignores requests to give up sections or key ranges
	releasedChunks map[[2]uint64]bool
	done           chan struct{}
}

func hello(node string) *seqpb.Hello {
	return &seqpb.Hello{Protocol: 1, MaxVersion: state.MaxVersion, Cluster: testCluster, Node: node, Addr: node + ":7000", Version: "test"}
}

// attach opens and runs a session. It returns once the store has accepted or rejected the session.
func (g *group) attach(h *seqpb.Hello) *alloc { return g.attachAt(g.leader, h) }

func (g *group) attachAt(lead func() *Node, h *seqpb.Hello) *alloc {
	g.t.Helper()
	a := &alloc{t: g.t, node: h.Node, lead: lead, holds: map[terms.Key]terms.Seq{}, done: make(chan struct{})}
	a.open(h)
	g.allocs = append(g.allocs, a)
	return a
}

func (g *group) owner(node string) *alloc { return g.owners(node)[0] }

func (g *group) pair() (a, b *alloc) {
	all := g.owners("a1", "a2")
	return all[0], all[1]
}

func (g *group) owners(nodes ...string) (all []*alloc) {
	g.t.Helper()
	for _, n := range nodes {
		all = append(all, g.attach(hello(n)))
	}
	share, odd := 16/len(nodes), 16%len(nodes)
	testenv.Eventually(g.t, 10*time.Second, "balance", func() bool {
		for _, a := range all {
			if n := a.owned(); n < share-odd || n > share+odd {
				return false
			}
		}
		return true
	})
	time.Sleep(5 * time.Second) // wait until a new leader starts to enforce lease expiry
	return all
}

func (a *alloc) open(h *seqpb.Hello) {
	n := a.lead()
	if h.ResumeSession != 0 && h.Pass == nil {
		h.Pass = n.passOf(terms.SessionID(h.ResumeSession), h.Node)
	}
	a.pipe = dialSession(n)
	a.pipe.up <- &seqpb.SessionUp{Hello: h}
	a.done = make(chan struct{})
	first := <-a.pipe.down
	if first != nil {
		a.take(first)
	}
	go a.run(a.pipe, a.done)
}

func (a *alloc) take(m *seqpb.SessionDown) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if m.Welcome != nil {
		a.welcome, a.seq = m.Welcome, terms.BatchSeq(m.Welcome.BatchSeq)
	}
	if m.Directive != nil {
		a.directive = m.Directive
	}
	if m.Routes != nil {
		a.routes = m.Routes
	}
	if m.Refusal != nil {
		a.refusal = m.Refusal
	}
	if m.Ack != nil {
		a.acked = m.Ack.Number
	}
	a.heldKeys = append(a.heldKeys, m.Held...)
	a.goodbye = a.goodbye || m.Goodbye != nil
}

func (a *alloc) run(p *pipe, done chan struct{}) {
	defer close(done)
	every := testTTL / 5
	tick := time.NewTicker(every)
	defer tick.Stop()
	a.beat(p)
	for {
		select {
		case m, ok := <-p.down:
			if !ok {
				return
			}
			a.take(m)
			a.releaseRevoked()
		case <-tick.C:
			a.beat(p)
		}
	}
}

func (a *alloc) beat(p *pipe) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.quiet || a.welcome == nil {
		return
	}
	a.sent++
	select {
	case p.up <- &seqpb.SessionUp{Heartbeat: &seqpb.Heartbeat{Number: a.sent}}:
	default:
	}
}

func (a *alloc) execute(ops ...state.Op) (state.Reply, error) {
	a.mu.Lock()
	a.seq++
	b := state.Batch{Session: terms.SessionID(a.welcome.Session), Incarnation: terms.Incarnation(a.welcome.Incarnation), Seq: a.seq, Ops: ops}
	cluster := a.welcome.ClusterId
	a.mu.Unlock()
	return executeBatch(a.lead(), cluster, b)
}

func (n *Node) passOf(id terms.SessionID, node string) (pass []byte) {
	_ = n.group.Read(func(st *state.State) {
		if ses := st.Meta.Sessions[id]; ses != nil && node == "" {
			node = ses.Node
		}
		pass = st.Meta.Genesis.Pass(id, node)
	})
	return pass
}

func executeBatch(n *Node, cluster string, b state.Batch) (state.Reply, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	rep, err := executeAt(ctx, n.leader, &seqpb.ExecuteRequest{ClusterId: cluster, Pass: n.passOf(b.Session, ""), Batch: codec.EncodeCommand(nil, b)})
	if err != nil {
		return state.Reply{}, err
	}
	if rep.Refusal != nil {
		return state.Reply{}, errors.New(rep.Refusal.Code.String() + ": " + rep.Refusal.Message)
	}
	return codec.DecodeReply(rep.Outcome)
}

func (a *alloc) reserve(k terms.Key, step terms.Seq) state.OpResult {
	a.t.Helper()
	rep, err := a.execute(state.Op{Kind: state.OpReserve, Key: k, Epoch: a.epoch(k.Section(16)), Cur: a.held(k), Step: step})
	if err != nil || rep.Refusal != state.OK {
		a.t.Fatalf("%s extends %v: %v %v", a.node, k, rep.Refusal, err)
	}
	r := rep.Results[0]
	if r.Refusal == state.OK {
		a.issues(k, max(a.held(k), r.Floor))
	}
	return r
}

func (a *alloc) issues(k terms.Key, last terms.Seq) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.holds[k] = last
}

func (a *alloc) setQuiet(quiet bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.quiet = quiet
}

func (a *alloc) setKeep(keep bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.keep = keep
}

func (a *alloc) held(k terms.Key) terms.Seq {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.holds[k]
}

func (a *alloc) holding() map[terms.Key]terms.Seq {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.holds)
}

func (a *alloc) drop(k terms.Key) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.holds, k)
}

func (a *alloc) epoch(sec terms.Section) terms.Epoch {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, s := range a.directive.GetSection() {
		if terms.Section(s) == sec {
			return terms.Epoch(a.directive.Epoch[i])
		}
	}
	return 0
}

func (a *alloc) anyKey() terms.Key {
	for i := range uint64(16) {
		if a.epoch(uid(i*256).Section(16)) != 0 {
			return uid(i * 256)
		}
	}
	a.t.Fatal("owns nothing")
	return terms.Key{}
}

func (a *alloc) owned() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.directive.GetSection())
}

func (a *alloc) releaseRevoked() {
	a.mu.Lock()
	d, keep := a.directive, a.keep
	a.mu.Unlock()
	if d == nil || keep {
		return
	}
	for _, r := range d.Revoke {
		sec := terms.Section(r)
		ops := a.releaseOps(func(k terms.Key) bool { return k.Section(16) == sec })
		for _, op := range ops {
			a.drop(op.Key)
		}
		if _, err := a.execute(append(ops, state.Op{Kind: state.OpRelease, Section: sec, Epoch: a.epoch(sec)})...); err != nil {
			a.t.Logf("%s releases section %d: %v", a.node, sec, err)
		}
	}
	a.releaseFrozen(d)
}

func (a *alloc) releaseOps(of func(terms.Key) bool) (ops []state.Op) {
	for k, cur := range a.holding() {
		if of(k) {
			ops = append(ops, state.Op{Kind: state.OpReleaseKey, Key: k, Epoch: a.epoch(k.Section(16)), Cur: cur})
		}
	}
	return ops
}

func (a *alloc) releaseFrozen(d *seqpb.Directive) {
	for _, f := range d.Frozen {
		id := [2]uint64{f.Move, uint64(f.Part)}
		if a.releasedChunks[id] {
			continue
		}
		r, _ := sets.RangeOf(f.Range)
		ops := append(a.releaseOps(func(k terms.Key) bool { return r.Contains(k.Space, k.Position()) }), state.Op{Kind: state.OpVacate, Move: sets.MoveID(f.Move), Part: sets.Part(f.Part)})
		rep, err := a.execute(ops...)
		if err != nil || rep.Refusal != state.OK {
			a.t.Logf("%s vacates part %d: %v %v", a.node, f.Part, rep.Refusal, err)
			continue
		}
		for _, op := range ops {
			a.drop(op.Key)
		}
		if a.releasedChunks == nil {
			a.releasedChunks = map[[2]uint64]bool{}
		}
		a.releasedChunks[id] = true
	}
}

// crash closes the stream without ending the session.
func (a *alloc) crash() {
	a.pipe.cancel()
	<-a.done
}

// executeAt commits a batch, and waits for its outcome.
func executeAt(ctx context.Context, at *leader.Leader, q *seqpb.ExecuteRequest) (*seqpb.ExecuteReply, error) {
	type outcome struct {
		rep *seqpb.ExecuteReply
		err error
	}
	done := make(chan outcome, 1)
	at.StartExecute(q, func(rep *seqpb.ExecuteReply, err error) { done <- outcome{rep, err} })
	select {
	case o := <-done:
		return o.rep, o.err
	case <-ctx.Done():
		return nil, &raftnode.UnknownOutcomeError{Err: ctx.Err()}
	}
}
