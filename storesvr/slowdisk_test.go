package storesvr

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// slowDisk makes each append and each vote take some time.
type slowDisk struct {
	raft.LogStore
	raft.StableStore
	delay   atomic.Int64
	changed *notify.Signal
}

// hung is a delay that no test waits for.
const hung = time.Hour

// set changes the delay, also that of the write in progress.
func (d *slowDisk) set(delay time.Duration) {
	d.delay.Store(int64(delay))
	d.changed.Give()
}

func (d *slowDisk) wait() {
	for began := time.Now(); ; {
		changed := d.changed.Wait()
		select {
		case <-time.After(time.Duration(d.delay.Load()) - time.Since(began)):
			return
		case <-changed:
		}
	}
}

func (d *slowDisk) StoreLogs(l []*raft.Log) error {
	d.wait()
	return d.LogStore.StoreLogs(l)
}

func (d *slowDisk) Set(key, value []byte) error {
	d.wait()
	return d.StableStore.Set(key, value)
}

// onSlowDisks runs three stores whose disks are fast until the test slows them.
func onSlowDisks(t *testing.T, play func(t *testing.T, g *group, disks map[string]*slowDisk)) {
	atDistance(t, 0, play)
}

// atDistance is like onSlowDisks for stores that are a round trip apart.
func atDistance(t *testing.T, roundTrip time.Duration, play func(t *testing.T, g *group, disks map[string]*slowDisk)) {
	synctest.Test(t, func(t *testing.T) {
		g := emptyGroup(t, 3, nil)
		g.likeTCP, g.roundTrip = true, roundTrip
		disks := map[string]*slowDisk{}
		for id, st := range g.disks {
			disks[id] = &slowDisk{LogStore: st.Log, StableStore: st.Stable, changed: notify.NewSignal()}
			st.Log, st.Stable = disks[id], disks[id]
			g.disks[id] = st
		}
		defer time.Sleep(2 * time.Minute) // the timeout of a leadership transfer's request
		defer g.stop()
		defer setAll(disks, 0)
		g.startAll()
		g.leader()
		time.Sleep(time.Second)
		play(t, g, disks)
	})
}

func setAll(disks map[string]*slowDisk, delay time.Duration) {
	for _, d := range disks {
		d.set(delay)
	}
}

// commitTime commits an entry, and returns how long that took.
func commitTime(t *testing.T, n *Node) time.Duration {
	t.Helper()
	began := time.Now()
	if _, err := n.group.Propose(t.Context(), state.SetDraining{Node: "x", Draining: true}); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

func (g *group) followers() (first, second string) {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(g.nodes)), func(id string) bool { return id == g.leader().cfg.ID })
	return ids[0], ids[1]
}

func TestCommitWaitsForOneWriteAndAlwaysForTheLeaders(t *testing.T) {
	onSlowDisks(t, func(t *testing.T, g *group, disks map[string]*slowDisk) {
		const write = 10 * time.Millisecond
		lead := g.leader()
		setAll(disks, write)
		if took := commitTime(t, lead); took != write {
			t.Errorf("a commit took %v, and a write %v", took, write)
		}
		disks[lead.cfg.ID].set(5 * write)
		if took := commitTime(t, lead); took != 5*write {
			t.Errorf("a commit took %v, and the leader's write %v", took, 5*write)
		}
	})
}

// Raft draws its timeouts between one and two times their setting. The bounds hold for every draw.
func TestStoresElectOnDisksOfAnySpeed(t *testing.T) {
	const ms = time.Millisecond
	for _, writes := range [][2]time.Duration{
		{0, 0}, {140 * ms, 140 * ms}, {400 * ms, 400 * ms}, {time.Second, time.Second},
		{0, 400 * ms}, {400 * ms, 0}, {0, 2 * time.Second}, {2 * time.Second, 0},
	} {
		onSlowDisks(t, func(t *testing.T, g *group, disks map[string]*slowDisk) {
			old := g.leader()
			_, oldTerm := old.Leading()
			first, second := g.followers()
			// No store has measured these times yet.
			disks[first].set(writes[0])
			disks[second].set(writes[1])
			g.setCut(old.cfg.ID, true)
			began := time.Now()
			next := g.leader()
			took := time.Since(began)

			// A candidate may lose one round before it knows the slower disk. If the disks are alike, the
			// first round shows that to both stores.
			rounds := 3
			if writes[0] == writes[1] {
				rounds = 2
			}
			if _, term := next.Leading(); term-oldTerm > uint64(rounds) {
				t.Errorf("with writes of %v, the election took %d rounds", writes, term-oldTerm)
			}
			// A follower notices within three timeouts that it has no leader, and a round has a write on
			// each store. The new leader then commits two entries before it serves.
			round := 3*next.group.Raft().ReloadableConfig().HeartbeatTimeout + writes[0] + writes[1]
			if limit := time.Duration(rounds)*round + 2*max(writes[0], writes[1]) + 10*ms; took > limit {
				t.Errorf("with writes of %v, a store led after %v, want at most %v", writes, took, limit)
			}
			commitTime(t, next)
		})
	}
}

func TestLeaderStaysWhileNoOtherDiskIsFaster(t *testing.T) {
	for _, write := range []time.Duration{400 * time.Millisecond, 3 * time.Second} {
		onSlowDisks(t, func(t *testing.T, g *group, disks map[string]*slowDisk) {
			lead := g.leader()
			_, term := lead.Leading()
			setAll(disks, write)
			for range 30 {
				commitTime(t, lead)
			}
			if leads, now := lead.Leading(); !leads || now != term {
				t.Errorf("with writes of %v: leads %v in term %d, began in %d", write, leads, now, term)
			}
			if kinds := problemsOf(t, lead); kinds != "disk_slow:n1 disk_slow:n2 disk_slow:n3" {
				t.Errorf("problems: %s", kinds)
			}
		})
	}
}

func TestSlowLeaderHandsOverOnlyIfAMajorityIsFaster(t *testing.T) {
	onSlowDisks(t, func(t *testing.T, g *group, disks map[string]*slowDisk) {
		lead := g.leader()
		slow, _ := g.followers()
		keepBusy := func() {
			for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
				_, _ = g.leader().group.Propose(t.Context(), state.SetDraining{Node: "x", Draining: true})
			}
		}
		disks[lead.cfg.ID].set(60 * time.Millisecond)
		disks[slow].set(60 * time.Millisecond)
		if keepBusy(); g.leader() != lead {
			t.Fatal("the leader gave way, although every majority has a slow disk")
		}
		disks[slow].set(0)
		if keepBusy(); commitTime(t, g.leader()) != 0 {
			t.Error("commits still wait for the slow disk")
		}
	})
}

func TestStoppingLeaderHandsOverToItsFastestFollower(t *testing.T) {
	for _, delay := range []time.Duration{240 * time.Millisecond, hung} {
		for _, slowIsFirst := range []bool{true, false} {
			onSlowDisks(t, func(t *testing.T, g *group, disks map[string]*slowDisk) {
				lead := g.leader()
				fast, slow := g.followers()
				if slowIsFirst {
					fast, slow = slow, fast
				}
				disks[slow].set(delay) // The Set is idle, so both followers are up to date.
				lead.transferLeadership(t.Context())
				if got := lead.group.Status().Leader; got != fast {
					t.Errorf("%q leads after the transfer, want %s", got, fast)
				}
			})
		}
	}
}

// problemsOf returns the disk problems that a store reports for its Set.
func problemsOf(t *testing.T, n *Node) string {
	t.Helper()
	rep, err := n.admin.Status(t.Context(), &seqpb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var kinds []string
	for _, p := range answers.StatusOf(rep, nil).Advice {
		if p.Kind == health.DiskSlow || p.Kind == health.DiskStalled || p.Kind == health.NoLeader {
			kinds = append(kinds, string(p.Kind)+":"+p.Node)
		}
	}
	return strings.Join(kinds, " ")
}

func TestHungDiskOfIdleFollowerIsNamedAndNotCountedOn(t *testing.T) {
	onSlowDisks(t, func(t *testing.T, g *group, disks map[string]*slowDisk) {
		lead := g.leader()
		bad, good := g.followers()
		disks[bad].set(hung)
		time.Sleep(11 * time.Second)
		if kinds := problemsOf(t, lead); kinds != "disk_stalled:"+bad {
			t.Errorf("problems: %s", kinds)
		}
		rep, _ := lead.admin.Status(t.Context(), &seqpb.StatusRequest{})
		if spare := health.SpareStores(&health.Set{SetStatus: rep.Sets[0]}); spare != 0 {
			t.Errorf("the quorum can lose %d stores", spare)
		}
		if err := g.nodes[bad].Ready(); !errors.Is(err, ErrNotReady) {
			t.Errorf("readiness: %v", err)
		}
		if rep, _ := lead.admin.RemoveStore(t.Context(), &seqpb.RemoveStoreRequest{Id: good}); rep.Refusal == nil {
			t.Error("the healthy follower was removed")
		}
		if rep, _ := lead.admin.MoveLeader(t.Context(), &seqpb.MoveLeaderRequest{Store: bad}); rep.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_INVALID {
			t.Errorf("moving the leadership there: %v", rep)
		}
		disks[bad].set(0)
		time.Sleep(time.Second)
		if kinds := problemsOf(t, lead); kinds != "" || g.nodes[bad].Ready() != nil {
			t.Errorf("after the disk has recovered: %s", kinds)
		}
	})
}

func TestLeaderWithHungDiskKeepsRenewingLeasesIfNoOtherCanLead(t *testing.T) {
	onSlowDisks(t, func(t *testing.T, g *group, disks map[string]*slowDisk) {
		lead := g.leader()
		gone, _ := g.followers()
		g.setCut(gone, true)
		disks[lead.cfg.ID].set(hung)
		entry := lead.group.Raft().Barrier(0)
		time.Sleep(3 * time.Second)
		if err := lead.group.Verify(t.Context()); err != nil {
			t.Error(err)
		}
		disks[lead.cfg.ID].set(0)
		if err := entry.Error(); err != nil {
			t.Error(err)
		}
	})
}

// A leader whose disk takes 2 s per write cannot renew leases in time. Another store must take over
// well before they expire.
func TestLeaderWithStalledDiskIsReplacedWithinLease(t *testing.T) {
	onSlowDisks(t, func(t *testing.T, g *group, disks map[string]*slowDisk) {
		old := g.leader()
		g.owner("a1")
		disks[old.cfg.ID].set(2 * time.Second)
		written := make(chan error, 1)
		go func() {
			_, err := old.group.Propose(t.Context(), state.SetDraining{Node: "x", Draining: true})
			written <- err
		}()
		// The timeout allows for one split vote.
		took := testenv.Eventually(t, testTTL*3/4, "another leader", func() bool {
			for id, n := range g.nodes {
				if ok, _ := n.Leading(); ok && id != old.cfg.ID {
					return true
				}
			}
			return false
		})
		t.Logf("another one leads after %v", took)
		if err := <-written; err == nil {
			t.Error("a leader that had been replaced acknowledged a write")
		}
		if leads, _ := old.Leading(); leads {
			t.Error("the replaced leader says that it leads")
		}
	})
}

func TestInjectedWriteDelayIsReadFromFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "delay")
	synctest.Test(t, func(t *testing.T) {
		st := durable.DelayWrites(durable.MemoryStorage(), file)
		for text, want := range map[string]time.Duration{"60ms\n": 60 * time.Millisecond, "": 0, "soon": 0} {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			if err := st.Log.StoreLogs([]*raft.Log{{Index: 1}}); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took != want {
				t.Errorf("%q: a write took %v, want %v", text, took, want)
			}
		}
	})
}
