package allocsvr

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func (r *rig) restartWithArena(n *node, old *region.Heap) *node {
	n.Kill()
	n.memory = old
	return r.boot(n.name)
}

func TestRestartedNodeIgnoresOutdatedSharedMemory(t *testing.T) {
	for what, later := range map[string]func(n *node){
		"a reservation was applied since": func(n *node) { n.take(t, uid(2), 1) },
		// This case writes nothing to the stores. They can detect the stale arena only by its
		// outdated heartbeat count.
		"a heartbeat was heard since": func(n *node) { n.take(t, uid(1), 20); time.Sleep(time.Second) },
	} {
		for _, bug := range []bool{false, true} {
			inRig(t, storetest.Config{Auto: true, Bugs: state.Bugs{TrustOldArena: bug}}, func(r *rig) {
				n := r.boot("a")
				n.take(t, uid(1), 10)
				settle()
				old := n.memory.Clone()
				later(n)
				n = r.restartWithArena(n, old)
				time.Sleep(3 * time.Second) // Wait for the previous session's lease to expire.
				got := n.take(t, uid(1), 1)
				if fine := got.First == 101 && got.GapFrom == 1 && got.GapTo == 100; fine == bug {
					t.Errorf("%s, bug %v: got %+v, want 101 after a declared gap up to 100", what, bug, got)
				}
			})
		}
	}
}

func TestNewLeaderRecognizesAnOutdatedArenaOfAResidentSpace(t *testing.T) {
	for _, firstBatch := range []storetest.Fate{storetest.Deliver, storetest.LoseRequest} {
		inRig(t, storetest.Config{Auto: true}, func(r *rig) {
			n := r.boot("a", resident)
			n.take(t, uid(1), 10)
			time.Sleep(time.Minute)
			if batches := len(r.store.Executed()); batches != 2 {
				t.Errorf("%d batches for one call, want 2", batches)
			}
			old := n.memory.Clone()
			n.net.Fates(firstBatch)
			n.take(t, uid(1), 20)
			time.Sleep(9 * time.Second) // By now, another space has recorded the number.
			n.Kill()
			n.memory = old
			r.store.PutBack(r.store.Data())
			n = r.boot("a", resident)
			time.Sleep(3 * time.Second) // Wait for the previous session's lease to expire.
			if got := n.take(t, uid(1), 1); got.First != 101 || got.GapTo != 100 {
				t.Errorf("got %+v, want 101 after a declared gap", got)
			}
		})
	}
}

// oneStream is a StoreConn that allows only one session stream to be opened.
type oneStream struct {
	StoreConn
	opened *atomic.Bool
}

func (c oneStream) Session(ctx context.Context) (SessionStream, error) {
	if c.opened.Swap(true) {
		return nil, errors.New("nobody answers")
	}
	return c.StoreConn.Session(ctx)
}

func TestOutdatedSharedMemoryIsStillIgnoredAfterLeaderChange(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		n := r.boot("a")
		n.take(t, uid(1), 10)
		settle()
		old := n.memory.Clone()
		n.take(t, uid(1), 20)
		time.Sleep(time.Second)
		n.Kill()
		n.memory = old
		opened := new(atomic.Bool)
		n = r.boot("a", func(c *Config) {
			dial := c.Dial
			c.Dial = func(addr string) (StoreConn, error) {
				conn, err := dial(addr)
				return oneStream{conn, opened}, err
			}
		})
		n.Kill()
		r.store.PutBack(r.store.Data())
		n = r.boot("a")
		time.Sleep(3 * time.Second) // Wait for the previous session's lease to expire.
		if got := n.take(t, uid(1), 1); got.First != 101 || got.GapFrom != 1 || got.GapTo != 100 {
			t.Errorf("got %+v, want 101 after a declared gap up to 100", got)
		}
	})
}

func TestRepeatedProcessCrashesSkipNoNumbers(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		n := r.boot("a")
		for i := range terms.Seq(5) {
			n.wantNext(t, uid(1), 3*i+1)
			n.take(t, uid(uint64(i+2)), 1)
			n.net.Fates(storetest.LoseReply, storetest.LoseRequest)
			n.take(t, uid(uint64(i+100)), 1)
			n.wantNext(t, uid(1), 3*i+2)
			n.Kill()
			n = r.boot("a")
			n.wantNext(t, uid(1), 3*i+3)
		}
	})
}

// wantSetClosed checks that the Set has stopped serving because a store has outdated data, and that
// the nodes report this reason.
func (r *rig) wantSetClosed(nodes ...*node) {
	r.t.Helper()
	if !strings.Contains(r.store.Closed(), "old copy") {
		r.t.Fatalf("the set is closed for %q", r.store.Closed())
	}
	for _, n := range nodes {
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "old copy") {
			r.t.Errorf("%s says of itself: %v", n.name, err)
		}
	}
	owner, _ := r.store.Owner(uid(1).Section(8))
	if f := r.nodes[owner].wantFailure(r.t, uid(1), seqpb.Code_CODE_NOT_READY); !strings.Contains(f.Message, "old copy") {
		r.t.Errorf("%s does not say why: %s", owner, f.Message)
	}
	if v, err := r.nodes[owner].currentOne(context.Background(), uid(1)); !strings.Contains(fmt.Sprint(err), "old copy") {
		r.t.Errorf("%s reads %d, %v", owner, v, err)
	}
}

func TestRunningNodeHaltsServiceWhenStoresAreRolledBack(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		a, b := r.boot("a"), r.boot("b")
		settle()
		old := r.store.Data()
		owner := func() *node {
			name, _ := r.store.Owner(uid(1).Section(8))
			return r.nodes[name]
		}
		owner().take(t, uid(1), 250)
		r.store.PutBack(old)
		time.Sleep(time.Second)
		r.wantSetClosed(a, b)
		r.store.Apply(state.Reopen{Margin: 10_000})
		settle()
		if got := owner().take(t, uid(1), 1); got.First <= 250 || got.GapTo != got.First-1 {
			t.Errorf("after the reopening: %+v", got)
		}
	})
}

func TestRestartedNodeHaltsServiceWhenStoresAreRolledBack(t *testing.T) {
	for _, bug := range []bool{false, true} {
		inRig(t, storetest.Config{Auto: true, Bugs: state.Bugs{TrustOldStore: bug}}, func(r *rig) {
			old := r.store.Data()
			n := r.boot("a")
			n.take(t, uid(1), 1)
			n.Kill()
			r.store.PutBack(old)
			n = r.boot("a")
			if bug {
				n.wantNext(t, uid(1), 1) // The injected bug makes the node issue a duplicate.
				return
			}
			r.wantSetClosed(n)
		})
	}
}

func TestRestoringUpToDateStoreDataDoesNotHaltService(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		n := r.boot("a")
		n.take(t, uid(1), 10)
		settle()
		r.store.PutBack(r.store.Data())
		time.Sleep(time.Second)
		n.wantNext(t, uid(1), 11)
	})
}

func TestNodeWithoutKeysJoinsRecreatedCluster(t *testing.T) {
	for _, runs := range []bool{true, false} {
		inRig(t, storetest.Config{Auto: true}, func(r *rig) {
			n := r.boot("a", func(c *Config) { c.IdleAfter = time.Second })
			n.take(t, uid(1), 1)
			time.Sleep(5 * time.Second) // Wait until the idle key is evicted.
			if !runs {
				n.Kill()
			}
			r.store.BootstrapAgain("second")
			if !runs {
				n = r.boot("a")
			}
			time.Sleep(6 * time.Second)
			n.wantNext(t, uid(1), 1)
		})
	}
}

func TestNodeWithOldKeysRefusesToJoinRecreatedCluster(t *testing.T) {
	for _, runs := range []bool{true, false} {
		inRig(t, storetest.Config{Auto: true}, func(r *rig) {
			n := r.boot("a")
			n.take(t, uid(1), 7)
			if !runs {
				n.Kill()
			}
			old := r.store.Data()
			r.store.BootstrapAgain("second")
			for range 3 { // Restart repeatedly, as a supervisor would.
				if !runs {
					n = r.boot("a")
				}
				time.Sleep(6 * time.Second)
				if res, err := n.Local().AllocOne(context.Background(), uid(1), 1, nil); err == nil {
					t.Fatalf("%+v", res)
				}
				select {
				case err := <-n.Failed():
					if !strings.Contains(err.Error(), "remove that file") {
						t.Errorf("it does not say what to do: %v", err)
					}
				default:
					t.Error("the process does not end")
				}
				n.Kill()
				runs = false
			}
			r.store.PutBack(old)
			n = r.boot("a")
			n.wantNext(t, uid(1), 8)
		})
	}
}

func TestNodeDoesNotServeWhenStoresHaveDifferentBootstrapIDs(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		r.store.ReportBootstrapID("store-2", "another")
		n := r.boot("a")
		if _, err := n.Local().AllocOne(context.Background(), uid(1), 1, nil); err == nil {
			t.Fatal("it serves")
		}
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "different bootstrap IDs") {
			t.Errorf("it says of itself: %v", err)
		}
		r.store.ReportBootstrapID("store-2", "")
		time.Sleep(6 * time.Second)
		n.wantNext(t, uid(1), 1)
		// A running node also detects the mismatch.
		r.store.ReportBootstrapID("store-2", "another")
		time.Sleep(6 * time.Second)
		if _, err := n.Local().AllocOne(context.Background(), uid(1), 1, nil); err == nil {
			t.Fatal("it serves on")
		}
	})
}
