package sim

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// recreateSet removes a Set and bootstraps a new one of the same name on empty disks. The Set's
// AllocSvrs keep running throughout.
func (p *play) recreateSet(set string) {
	p.t.Helper()
	p.migrateAll(home)
	s := p.setNamed(set)
	p.operateAt(p.sets[0], nil, func(ctx context.Context, leader network.Conn) bool {
		return accepted(network.Call(ctx, leader, "SetRetire", seqpb.SetAdmin.SetRetire, &seqpb.SetRetireRequest{Name: set}))
	})
	p.restartOn(p.members(s), p.emptyDrives(p.members(s)), false)
	p.registerSets()
}

// warmManyKeys allocates from so many keys that the stores need several Raft entries to clean up
// after the AllocSvr crashes.
func (p *play) warmManyKeys(node string) {
	p.t.Helper()
	conn := network.SeqConn(p.net.Dial(p.net.Start(crowdHost), rpcAddr(node)))
	for piece := range uint64(5) {
		q := &seqpb.AllocRequest{Space: "uid", TimeoutMs: 2000}
		for i := range uint64(admission.PieceKeys) {
			q.Uids = append(q.Uids, crowdFirst+piece*admission.PieceKeys+i)
		}
		_, err := conn.Alloc(context.Background(), q)
		p.must(err == nil, "%v", err)
	}
}

func (p *play) current(node string, uid uint64) (last int64, err error) {
	id := p.log.Call(history.Op{Kind: history.Current, Key: uidKey(uid)})
	a := history.Op{Outcome: history.Failed, Err: "unavailable"}
	defer func() { p.log.Return(id, a) }()
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	rep, err := network.SeqConn(p.net.Dial(p.from, rpcAddr(node))).Current(ctx, &seqpb.CurrentRequest{Space: "uid", Uids: []uint64{uid}})
	if err != nil || len(rep.Failures) > 0 {
		return 0, err
	}
	last = int64(rep.Current[0])
	a = history.Op{Outcome: history.OK, Value: last}
	return last, nil
}

var setTraps = []trap{
	{
		// A Set is deleted and recreated under the same name while its AllocSvrs keep running.
		// Session IDs restart at 1, so the new Set could mistake an old session for one of its own.
		name: "take a Set's second life for its first",
		want: "serves nobody",
		bugs: Bugs{Store: state.Bugs{ReuseBootstrapID: true}},
		tune: twoSets,
		play: func(p *play) {
			p.migrateAll(away)
			p.mustAllocIn(away, one, 5, 5*time.Second)
			p.recreateSet(away)
			// If the old sessions have closed the new Set, this migration is refused.
			p.migrate(home, away, []sets.Range{uids()}, 0, nil)
			for end := time.Now().Add(20 * time.Second); ; time.Sleep(100 * time.Millisecond) {
				for _, id := range p.runningOf(p.setNamed(away)) {
					if _, err := p.alloc(id, one, 5, 500*time.Millisecond); err == nil {
						return
					}
				}
				if time.Now().After(end) {
					p.monitor.violation("the new set %s serves nobody", away)
					return
				}
			}
		},
	},
	{
		// An AllocSvr's machine is lost during a migration. The migration is then canceled while
		// the stores are still cleaning up after that loss.
		name: "leave what was vacated as it is",
		want: "stale read",
		bugs: Bugs{Store: state.Bugs{SkipVacated: true}},
		tune: func(o *Options) { twoSets(o); o.FreezeTimeout = time.Minute },
		play: func(p *play) {
			p.migrateAll(away)
			node := p.mustAllocIn(away, one, 5, 5*time.Second)
			p.warmManyKeys(node)
			// The AllocSvr reserves a range for a key, but the stores' reply is lost.
			lost := p.loseFirst(func(m *network.Message) bool { return m.Reply && has(batchOf(m.Request), state.OpReserve) })
			p.background(func() { _, _ = p.alloc(node, two, 1, 100*time.Millisecond) })
			p.must(lost.seen(time.Second), "the key was not acquired")
			time.Sleep(300 * time.Millisecond)
			p.net.Hook(func(m *network.Message) network.Verdict {
				// Without a delay, the whole cleanup would be over before the migration is canceled.
				delay := make(chan struct{})
				time.AfterFunc(time.Millisecond, func() { close(delay) })
				return network.Verdict{Exact: true, Hold: delay, Drop: is[state.Seal](m)}
			})
			part := uids()
			part.Last = 255
			p.background(func() { p.migrate(away, home, []sets.Range{part}, 0, tenSeconds()) })
			p.await(away, "vacated part", func(m *state.Meta) bool {
				return m.Out[2] != nil && len(m.Out[2].Waiting) == 0
			})
			p.expectLoss(node)
			p.crashAlloc(node, true)
			crowd := terms.Key{Space: part.Space, Hi: crowdFirst}
			var reserved state.Record
			p.inspect(p.setNamed(away), func(st *state.State) { reserved, _ = st.Keys.Get(crowd) })
			settled := false
			for end := time.Now().Add(10 * time.Second); !settled && time.Now().Before(end); time.Sleep(time.Millisecond) {
				p.inspect(p.setNamed(away), func(st *state.State) {
					rec, _ := st.Keys.Get(crowd)
					settled = rec.Floor == reserved.Bound // The next owner's grant lies above that.
				})
			}
			p.must(settled, "what was lost is not settled")
			p.must(p.forge(away, state.Thaw{Move: 2, Part: 1}), "no thaw")
			for range 100 {
				for _, id := range p.runningOf(p.setNamed(away)) {
					_, _ = p.current(id, two)
				}
				time.Sleep(time.Millisecond)
			}
		},
	},
}

func TestPostMigrationScenariosFailWithSafeguardDisabled(t *testing.T) {
	t.Parallel()
	expectViolations(t, setTraps)
}
func TestPostMigrationScenariosPassWithSafeguardsEnabled(t *testing.T) {
	t.Parallel()
	expectNoViolations(t, setTraps)
}
