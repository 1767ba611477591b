package allocsvr

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// bootPair starts two nodes and assigns all sections to the first.
func bootPair(r *rig, change ...func(*Config)) (a, b *node) {
	a = r.boot("a1", change...)
	r.store.Assign("a1")
	b = r.boot("b1", change...)
	settle()
	return a, b
}

var allSections = []terms.Section{0, 1, 2, 3, 4, 5, 6, 7}

// keyPerSection returns one key from each section of the test store.
func keyPerSection() []terms.Key {
	var ks []terms.Key
	for i := range uint64(8) {
		ks = append(ks, uid(i<<terms.BlockShift))
	}
	return ks
}

func TestDrainHandsOverLastNumberOfEveryKey(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		for i, k := range keyPerSection() {
			a.take(t, k, uint32(i+1))
		}
		r.store.Move("b1", allSections...)
		settle()
		for i, k := range keyPerSection() {
			if f := a.wantFailure(t, k, seqpb.Code_CODE_NOT_OWNER); f.Owner != "b1:1" || f.Epoch != 2 {
				t.Errorf("hint %+v, want b1 at epoch 2", f)
			}
			b.wantCurrent(t, k, terms.Seq(i+1))
			b.wantNext(t, k, terms.Seq(i+2))
		}
		if st := a.Stats(); st.Keys != 0 || st.Serving != 0 || st.Closing != 0 || st.Released != 8 {
			t.Errorf("the old owner still has %+v", st)
		}
	})
}

// A call during a handover waits briefly, so that its error can name the new owner.
func TestCallDuringHandoverIsRedirectedToNewOwner(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		a.wantNext(t, uid(1), 1)
		a.net.SetDelay(20 * time.Millisecond)
		r.store.Move("b1", allSections...)
		time.Sleep(25 * time.Millisecond) // The handover has started but is not complete.
		start := time.Now()
		if f := a.wantFailure(t, uid(1), seqpb.Code_CODE_NOT_OWNER); f.Owner != "b1:1" {
			t.Errorf("hint %+v", f)
		}
		if took := time.Since(start); took < 10*time.Millisecond || took > handOverWait {
			t.Errorf("answered after %v", took)
		}
	})
}

func TestNoCallFailsWhileSectionsMoveBackAndForth(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		stop := make(chan struct{})
		done := make(chan terms.Seq)
		ks := keyPerSection()
		for _, k := range ks {
			go func() {
				at, last := a, terms.Seq(0)
				for {
					select {
					case <-stop:
						done <- last
						return
					default:
					}
					res, err := at.Local().AllocOne(context.Background(), k, 1, nil)
					if f := failureOf(err); f.Code == seqpb.Code_CODE_NOT_OWNER && f.Owner != "" {
						at = map[string]*node{"a1:1": a, "b1:1": b}[f.Owner]
						continue
					}
					if err != nil || res.First != last+1 || res.GapTo != 0 {
						t.Errorf("after %d: %+v, %v", last, res, err)
					}
					last = max(last, res.First)
					time.Sleep(300 * time.Microsecond)
				}
			}()
		}
		for range 20 {
			r.store.Move("b1", allSections...)
			settle()
			r.store.Move("a1", allSections...)
			settle()
		}
		close(stop)
		for range ks {
			if last := <-done; last < 1000 {
				t.Errorf("only %d numbers", last)
			}
		}
	})
}

func TestNodeNeedsNewAssignmentToServeSectionAfterCanceledHandover(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		a.take(t, uid(1), 57)
		a.net.Fates(storetest.LoseRequest)
		r.store.Move("b1", 0)
		time.Sleep(4 * time.Millisecond)
		r.store.Keep(0)
		settle()
		a.wantFailure(t, uid(1), seqpb.Code_CODE_NOT_OWNER)
		if node, e := r.store.Owner(0); node != "" || e != 1 {
			t.Errorf("owner %q at epoch %d, want nobody after epoch 1", node, e)
		}
		r.store.Assign("a1", 0)
		settle()
		a.wantNext(t, uid(1), 58)
	})
}

// An owner returns a key's unused numbers to the stores. A delayed duplicate of that message must
// not undo later reservations.
func TestStoresRejectDelayedDuplicateOfHandoverMessage(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		a.take(t, uid(1), 57)
		a.net.Fates(storetest.Hold)
		r.store.Move("", 0)
		settle()
		r.store.Assign("a1", 0)
		settle()
		a.wantNext(t, uid(1), 58)
		a.take(t, uid(1), 20)
		for _, rep := range r.store.Redeliver(a.net) {
			out, err := codec.DecodeReply(rep.Outcome)
			if err != nil || out.Refusal != state.RefusedOldBatch {
				t.Errorf("late copy: %+v, %v", out, err)
			}
		}
		a.Kill()
		r.store.Expire("a1")
		r.store.Assign("b1", 0)
		settle()
		if res := r.nodes["b1"].take(t, uid(1), 1); res.First <= 78 {
			t.Fatalf("issued again: %+v", res)
		}
	})
}

func TestResumedProcessContinuesAtNextNumber(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		for i, k := range keyPerSection() {
			a.take(t, k, uint32(i+1))
		}
		a.Kill()
		start := time.Now()
		a = r.boot("a1")
		for i, k := range keyPerSection() {
			a.wantNext(t, k, terms.Seq(i+2))
		}
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("back after %v", took)
		}
		if _, e := r.store.Owner(0); e != 1 {
			t.Errorf("epoch %d was spent", e)
		}
	})
}

func TestNodeThatLostItsMemoryWaitsForOldLeaseToExpire(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		a := r.boot("a1")
		a.take(t, uid(1), 57)
		a.Kill()
		time.Sleep(time.Second)
		a.memory = region.NewHeap("a1", 0)
		a = r.boot("a1")
		if f := a.wantFailure(t, uid(1), seqpb.Code_CODE_NOT_OWNER); f.Owner != "" {
			t.Errorf("sent to where it already is: %+v", f)
		}
		time.Sleep(1500 * time.Millisecond)
		if res := a.take(t, uid(1), 1); res.First != 101 || res.GapFrom != 58 && res.GapFrom != 1 || res.GapTo != 100 {
			t.Fatalf("%+v, want 101 after a gap up to 100", res)
		}
	})
}

// A process dies while it sends its parcel to the stores. They may already have handed the section
// over, so the next process must not serve them.
func TestRestartedProcessFinishesInterruptedHandover(t *testing.T) {
	for name, c := range map[string]struct {
		keys  uint64
		fates []storetest.Fate
	}{
		"everything on its way":             {1, []storetest.Fate{storetest.Hold, storetest.LoseRequest}},
		"one batch applied, one on its way": {manyBatches, []storetest.Fate{storetest.Deliver, storetest.Hold, storetest.LoseRequest}},
		"answer lost":                       {manyBatches, []storetest.Fate{storetest.LoseReply, storetest.LoseRequest, storetest.LoseRequest}},
	} {
		t.Run(name, func(t *testing.T) {
			if c.keys > 1 {
				testenv.Slow(t)
			}
			inRig(t, storetest.Config{Sections: 1}, func(r *rig) {
				a, b := bootPair(r, resident)
				touchAll(t, a, c.keys, everyUID, 1)
				a.net.Fates(c.fates...)
				r.store.Move("b1", 0)
				time.Sleep(8 * time.Millisecond)
				a.Kill()
				parts := r.operations(state.OpPack)
				if node, _ := r.store.Owner(0); node != "a1" || (c.keys > 1) != (parts > 0) {
					t.Fatalf("owner %q, %d parts arrived: the test is not where it wants to be", node, parts)
				}
				a = r.boot("a1", resident)
				settle()
				r.store.Redeliver(a.net)
				if f := a.wantFailure(t, uid(1), seqpb.Code_CODE_NOT_OWNER); f.Owner != "b1:1" {
					t.Errorf("hint %+v", f)
				}
				for u := uint64(0); u < c.keys; u += 50 {
					b.wantNext(t, uid(u), 2)
				}
			})
		})
	}
}

func TestNodeDropsKeysAndRegistersAgainWhenSessionExpires(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		a.take(t, uid(1), 57)
		old := r.store.SessionOf("a1")
		r.store.Expire("a1")
		r.store.Assign("b1")
		settle()
		a.wantFailure(t, uid(1), seqpb.Code_CODE_NOT_OWNER)
		if res := b.take(t, uid(1), 1); res.First != 101 || res.GapTo != 100 {
			t.Errorf("new owner: %+v", res)
		}
		if now := r.store.SessionOf("a1"); now <= old {
			t.Errorf("session %d after %d", now, old)
		}
		if st := a.Stats(); st.Keys != 0 {
			t.Errorf("%d keys of the lost session are held", st.Keys)
		}
		r.store.Move("a1", 0)
		settle()
		a.wantNext(t, uid(1), 102)
	})
}

func TestReconnectKeepsOwnershipAndSkipsNoNumbers(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		want := terms.Seq(1)
		for i := range 20 {
			a.net.Break()
			for range 30 {
				a.wantNext(t, uid(1), want)
				want++
			}
			time.Sleep(time.Duration(i) * time.Millisecond)
		}
		if _, e := r.store.Owner(0); e != 1 {
			t.Errorf("epoch %d", e)
		}
	})
}

func TestDrainAfterLostReservationReplyLeavesNoGap(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		a.net.Fates(storetest.LoseReply)
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Millisecond)
		defer cancel()
		_, _ = a.Local().AllocOne(ctx, uid(1), 1, nil)
		r.store.Move("b1", allSections...)
		settle()
		b.wantNext(t, uid(1), 1)
	})
}

func TestUnreportedGapIsReportedByNewOwnerAfterHandover(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		a.take(t, uid(1), 57)
		a.Kill()
		r.store.Expire("a1")
		r.store.Assign("b1", 0)
		settle()
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		defer cancel()
		_, _ = b.Local().AllocOne(ctx, uid(1), 150, nil)
		settle()
		if got := r.store.Record(uid(1)); got.Floor != 100 {
			t.Fatalf("not acquired: %+v", got)
		}
		c := r.boot("c1")
		r.store.Move("c1", 0)
		settle()
		if res := c.take(t, uid(1), 1); res.First != 101 || res.GapTo != 100 {
			t.Errorf("%+v, want 101 with the gap before it", res)
		}
	})
}

func TestStoppingNodeHandsOverKeysAndRedirectsCallers(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		a.take(t, uid(1), 57)
		done := make(chan error)
		go func() { done <- a.Stop(context.Background()) }()
		time.Sleep(100 * time.Millisecond)
		if f := a.wantFailure(t, uid(1), seqpb.Code_CODE_NOT_OWNER); f.Owner != "b1:1" {
			t.Errorf("while lingering: %+v", f)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
		b.wantNext(t, uid(1), 58)
		if r.store.SessionOf("a1") != 0 {
			t.Error("the session is still there")
		}
		if a.memory.Size() != 0 {
			t.Error("the arena is still there")
		}
	})
}

// A session that is left behind would be assigned sections, which nobody serves until it expires.
func TestStopEndsASessionWhoseLeaseHasNotBegun(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1")
		a.net.SetDelay(100 * time.Millisecond)
		r.store.Expire("a1")
		for r.store.SessionOf("a1") == 0 {
			time.Sleep(time.Millisecond)
		}
		if err := a.Stop(context.Background()); err != nil {
			t.Error(err)
		}
		if r.store.SessionOf("a1") != 0 {
			t.Error("the new session is still there")
		}
	})
}

func TestStopWithoutLeaderKeepsCountersForNextProcess(t *testing.T) {
	inRig(t, storetest.Config{TTL: time.Minute}, func(r *rig) {
		a, _ := bootPair(r)
		a.take(t, uid(1), 57)
		a.net.Cut(true)
		start := time.Now()
		if err := a.Stop(context.Background()); err == nil {
			t.Error("stopped without a word about what it could not release")
		}
		if took := time.Since(start); took != DefaultStopTimeout {
			t.Errorf("took %v", took)
		}
		a.net.Cut(false)
		a = r.boot("a1")
		a.wantNext(t, uid(1), 58)
	})
}

func TestStopOutlastsItsTimeoutWhileSectionsAreReleased(t *testing.T) {
	const sectionCount, timeout = 1024, 2 * time.Second
	inRig(t, storetest.Config{Auto: true, Sections: sectionCount, TTL: time.Minute}, func(r *rig) {
		a := r.boot("a1", func(c *Config) { c.StopTimeout = timeout })
		var keys []terms.Key
		for sec := uint64(0); sec < sectionCount; sec += 100 {
			keys = append(keys, uid(sec<<terms.BlockShift))
		}
		for _, k := range keys {
			a.take(t, k, 57)
		}
		a.net.SetDelay(timeout / 6)
		start := time.Now()
		if err := a.Stop(context.Background()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took <= timeout {
			t.Fatalf("the stop took only %v, which tests nothing", took)
		}
		b := r.boot("b1")
		for _, k := range keys {
			b.wantNext(t, k, 58)
		}
	})
}

func TestRestartOfSingleNodeLeavesNoGap(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		a := r.boot("a1")
		for i := range 5 {
			a.wantNext(t, uid(1), terms.Seq(i+1))
			if err := a.Stop(context.Background()); err != nil {
				t.Fatal(err)
			}
			a = r.boot("a1")
		}
	})
}

func TestRejectedNodeReportsFailure(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		r.store.Refuse("this is cluster other")
		a := r.boot("a1")
		select {
		case err := <-a.Failed():
			t.Log(err)
		default:
			t.Error("nothing was reported")
		}
		r.store.Refuse("")
		time.Sleep(time.Second)
		if err := a.Ready(); err != nil {
			t.Errorf("after the refusal was lifted: %v", err)
		}
	})
}

// miscountParcels changes the number of keys in each release, so that the stores reject it.
func miscountParcels(c *Config) {
	dial := c.Dial
	c.Dial = func(addr string) (StoreConn, error) {
		conn, err := dial(addr)
		return interceptedConn{StoreConn: conn, execute: func(q *seqpb.ExecuteRequest) {
			command, _ := codec.DecodeCommand(q.Batch)
			b := command.(state.Batch)
			for i := range b.Ops {
				if b.Ops[i].Kind == state.OpRelease {
					b.Ops[i].Keys++
				}
			}
			q.Batch = codec.EncodeCommand(nil, b)
		}}, err
	}
}

// The stores reject every attempt to hand a section over. The node must give up and start a new
// session, which makes its keys available again.
func TestNodeStartsNewSessionIfHandoverKeepsFailing(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		a, _ := bootPair(r, miscountParcels)
		k := uid(1)
		a.take(t, k, 57)
		sec := k.Section(8)
		before := r.store.SessionOf("a1")
		r.store.Move("b1", sec)
		time.Sleep(13 * time.Second) // long enough for three failed handover attempts
		if after := r.store.SessionOf("a1"); after == before || after == 0 {
			t.Errorf("session %d, then %d: not given up", before, after)
		}
		if err := a.Ready(); err != nil {
			t.Errorf("the node does not serve under a new session: %v", err)
		}
		if node, _ := r.store.Owner(sec); node == "" {
			t.Error("the section is nobody's")
		}
	})
}

func TestNodeRejectedByStoreFailsOnlyAfterItsLeaseExpires(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		a := r.boot("a1")
		a.wantNext(t, uid(1), 1)
		r.store.Refuse("this is cluster other")
		a.net.Break()
		settle()
		select {
		case err := <-a.Failed():
			t.Errorf("a serving node was ended: %v", err)
		default:
		}
		time.Sleep(3 * time.Second)
		select {
		case <-a.Failed():
		default:
			t.Error("nothing was reported once the lease had run out")
		}
	})
}
