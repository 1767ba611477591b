package storesvr

import (
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

func TestLeaderRecordsGapsAfterOwnerCrash(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		for i := range uint64(100) {
			a.reserve(uid(i*256), 100)
		}
		a.crash()
		n := g.leader()
		time.Sleep(time.Minute)
		if s := metaOf(t, n).Sections[0]; s.Owner != 0 || len(s.Unclean) != 1 {
			t.Errorf("before there is a next owner: %+v", s)
		}
		g.attach(hello("b1"))
		testenv.Eventually(t, 10*time.Second, "settling", func() bool {
			m := metaOf(t, n)
			for _, s := range m.Sections {
				if s.Owner == 0 || len(s.Unclean) > 0 {
					return false
				}
			}
			return true
		})
		if err := n.group.Read(func(st *state.State) {
			for i := range uint64(100) {
				if r, _ := st.Keys.Get(uid(i * 256)); r.Floor != 100 || r.Bound != 100 {
					t.Errorf("key %d: %+v", i*256, r)
				}
			}
		}); err != nil {
			t.Fatal(err)
		}
	})
}

// takeOver does what the next owner of 16 lost sections does, and returns the number of counters that it may load.
func (g *group) takeOver(a *alloc) (keys int) {
	testenv.Eventually(g.t, 3*testTTL, "all sections at the next owner", func() bool { return a.owned() == 16 })
	scan := &seqpb.GrantedScan{Session: a.welcome.Session, Space: 1}
	var ops []state.Op
	for sec := range terms.Section(16) {
		ops = append(ops, state.Op{Kind: state.OpTakeOver, Section: sec, Epoch: a.epoch(sec), Key: uid(0), Step: 100})
		scan.Sections = append(scan.Sections, uint32(sec))
	}
	time.Sleep(time.Second) // The leader must wait for a slow owner.
	_, err := a.execute(ops...)
	testenv.Must(g.t, err)
	for more := true; more; more = scan.After != nil {
		rep, err := g.leader().leader.Read(g.t.Context(), &seqpb.ReadRequest{ClusterId: a.welcome.ClusterId, Granted: scan})
		testenv.Must(g.t, err)
		for _, part := range rep.GetGranted().GetParts() {
			counters, err := parcel.Decode(nil, string(part))
			testenv.Must(g.t, err)
			keys += len(counters)
		}
		scan.After = rep.GetGranted().GetNext()
	}
	return keys
}

func TestNextOwnerTakesOverAllKeysBeforeTheyAreSettled(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		a := g.owner("a1")
		const keys = 10_000
		for u := uint64(0); u < keys; u += 1000 {
			var ops []state.Op
			for i := range uint64(1000) {
				k := uid(u + i)
				ops = append(ops, state.Op{Kind: state.OpReserve, Key: k, Epoch: a.epoch(k.Section(16)), Step: 100})
			}
			_, err := a.execute(ops...)
			testenv.Must(t, err)
		}
		a.crash()
		if got := g.takeOver(g.attach(hello("b1"))); got != keys {
			t.Errorf("%d of %d keys were granted", got, keys)
		}
		testenv.Eventually(t, 10*time.Second, "no unclean epoch", func() bool { return g.setStatus().UnsettledEpochs == 0 })
	})
}

func TestSettlementPausesUntilTheKeysOfALaterLossAreTakenOver(t *testing.T) {
	short := func(c *Config) { c.LeaseTTL, c.RaftTimeout = time.Second, 200*time.Millisecond }
	simulate(t, 1, short, func(t *testing.T, g *group) {
		g.loseAfterOneKeyPerSection("a1", 16)
		second := g.attach(hello("a2"))
		testenv.Eventually(t, 3*testTTL, "all sections at a2", func() bool { return second.owned() == 16 })
		second.crash()
		time.Sleep(time.Minute)
		if got := g.takeOver(g.attach(hello("a3"))); got != 16 {
			t.Errorf("%d of 16 keys were granted", got)
		}
	})
}

// loseAfterOneKeyPerSection lets a new AllocSvr take all sections and use them, and then loses it.
func (g *group) loseAfterOneKeyPerSection(node string, sections int) {
	a := g.attach(hello(node))
	testenv.Eventually(g.t, 3*testTTL, "all sections at "+node, func() bool { return a.owned() == sections })
	var ops []state.Op
	for sec := range terms.Section(sections) {
		ops = append(ops, state.Op{Kind: state.OpReserve, Key: uid(uint64(sec) * 256), Epoch: a.epoch(sec), Step: 100})
	}
	_, err := a.execute(ops...)
	testenv.Must(g.t, err)
	time.Sleep(200 * time.Millisecond) // The leader begins to wait for its takeover.
	a.crash()
}

func (g *group) setStatus() *seqpb.SetStatus {
	rep, err := g.leader().admin.Status(g.t.Context(), &seqpb.StatusRequest{})
	testenv.Must(g.t, err)
	return rep.Sets[0]
}

func TestLossOfManySectionsSettlesInFewCommands(t *testing.T) {
	const sections = 256
	simulate(t, 1, func(c *Config) { c.Sections = sections }, func(t *testing.T, g *group) {
		g.loseAfterOneKeyPerSection("a1", sections)
		time.Sleep(time.Minute)
		if s := g.setStatus(); s.UnsettledEpochs != sections || s.UnsettledMs < 55_000 || s.UnsettledMs > 60_000 {
			t.Errorf("without a next owner: %d epochs, the oldest of %d ms", s.UnsettledEpochs, s.UnsettledMs)
		}
		before := g.leader().group.Raft().LastIndex()
		g.attach(hello("a2"))
		time.Sleep(5 * time.Second)
		if s, entries := g.setStatus(), g.leader().group.Raft().LastIndex()-before; s.UnsettledEpochs != 0 || s.UnsettledMs != 0 || entries > 10 {
			t.Errorf("%d epochs of %d ms remain after %d entries", s.UnsettledEpochs, s.UnsettledMs, entries)
		}
		testenv.Must(t, g.leader().group.Read(func(st *state.State) {
			for sec := range uint64(sections) {
				if r, _ := st.Keys.Get(uid(sec * 256)); r.Floor != 100 || !r.GapAtFloor {
					t.Fatalf("section %d: %+v", sec, r)
				}
			}
		}))
	})
}

// With this lease, each loss comes before the next owner has had its time to load the keys.
func TestLossesInQuickSuccessionDoNotPileUp(t *testing.T) {
	short := func(c *Config) { c.LeaseTTL, c.RaftTimeout = time.Second, 200*time.Millisecond }
	simulate(t, 1, short, func(t *testing.T, g *group) {
		first := g.owner("first") // While callers wait, a pass needs 15 steps for its keys.
		for from := uint64(0); from < 12_000; from += 1000 {
			var ops []state.Op
			for u := from; u < from+1000; u++ {
				ops = append(ops, state.Op{Kind: state.OpReserve, Key: uid(u), Epoch: 1, Step: 100})
			}
			_, err := first.execute(ops...)
			testenv.Must(t, err)
		}
		first.crash()
		var most uint32
		for i := range 16 {
			g.loseAfterOneKeyPerSection(fmt.Sprint("a", i), 16)
			g.leader().leader.Throttle().NoteCallers()
			most = max(most, g.setStatus().UnsettledEpochs)
		}
		if most > 10*16 {
			t.Errorf("the epochs of %d losses were unsettled at once", most/16)
		}
	})
}
