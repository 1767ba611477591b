package allocsvr

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// migratingRange covers the uids of the first four sections, 0 to 1023.
var migratingRange = sets.Range{Space: 1, Lo: 0, Last: 4<<terms.BlockShift - 1}

func wantReleased(t *testing.T, r *rig, k terms.Key, cur terms.Seq) {
	t.Helper()
	if got := r.store.Record(k); got != (state.Record{Floor: cur, Bound: cur}) {
		t.Errorf("record of %v is %+v, want everything released at %d", k, got, cur)
	}
}

func TestKeysOutsideMigratingRangeAreStillServed(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		for i, k := range keyPerSection() {
			a.take(t, k, uint32(i+1))
		}
		p := r.store.Freeze(migratingRange)
		if p.Seal() != state.RefusedWaiting {
			t.Error("sealed before anybody had vacated")
		}
		settle()
		if n := p.Waiting(); n != 0 {
			t.Fatalf("%d sessions are waited for", n)
		}
		for i, k := range keyPerSection() {
			if i < 4 {
				wantReleased(t, r, k, terms.Seq(i+1))
				if _, held := a.arena.Find(k); held {
					t.Errorf("%v is still held", k)
				}
			} else {
				a.wantNext(t, k, terms.Seq(i+2))
			}
		}
		if got := p.Seal(); got != state.OK {
			t.Fatal(got)
		}
		p.Commit(false)
		settle()
		for i, k := range keyPerSection()[:4] {
			if f := a.wantFailure(t, k, seqpb.Code_CODE_NOT_OWNER); !strings.Contains(f.Message, storetest.OtherSet) || !strings.Contains(f.Message, storetest.OtherStores[0]) {
				t.Errorf("%v: %+v", k, f)
			}
			b.wantFailure(t, k, seqpb.Code_CODE_NOT_OWNER)
			if got := r.store.Record(k); got.Bound != terms.Seq(i+1) {
				t.Errorf("%v: %+v after the drop", k, got)
			}
		}
		rep, err := a.Alloc(context.Background(), &seqpb.AllocRequest{Space: "uid", Uids: []uint64{0}, MapVersion: 1, SetVersion: 1 << 40})
		if err != nil || rep.Routes == nil || rep.Routes.MapVersion < 2 || len(rep.Routes.Sets) != 2 {
			t.Errorf("a refused caller learns no map: %+v, %v", rep, err)
		}
		var refused *status.Failure
		if _, err := a.Gaps(context.Background(), &seqpb.GapsRequest{Space: "uid", Uid: 1}); !errors.As(err, &refused) || refused.Code != seqpb.Code_CODE_NOT_OWNER {
			t.Errorf("gaps of a key that left: %v", err)
		}
	})
}

func TestCallsForMigratingKeysWaitUntilMigrationEnds(t *testing.T) {
	for _, thaw := range []bool{true, false} {
		inRig(t, storetest.Config{}, func(r *rig) {
			a, _ := bootPair(r)
			a.take(t, uid(1), 57)
			a.take(t, uid(2), 1)
			p := r.store.Freeze(migratingRange)
			settle()
			start := time.Now()
			var wg sync.WaitGroup
			wg.Go(func() {
				if thaw {
					a.wantNext(t, uid(1), 58)
				} else {
					a.wantFailure(t, uid(1), seqpb.Code_CODE_NOT_OWNER)
				}
				if took := time.Since(start); took < 100*time.Millisecond || took > 110*time.Millisecond {
					t.Errorf("answered after %v", took)
				}
			})
			wg.Go(func() {
				cur, err := a.currentOne(context.Background(), uid(2))
				if thaw && (cur != 1 || err != nil) || !thaw && failureOf(err).Code != seqpb.Code_CODE_NOT_OWNER {
					t.Errorf("current %d, %v", cur, err)
				}
			})
			wg.Go(func() { a.wantNext(t, uid(5<<terms.BlockShift), 1) })
			time.Sleep(100 * time.Millisecond)
			if thaw {
				p.Thaw()
			} else {
				p.Seal()
				p.Commit(false)
			}
			wg.Wait()
			if thaw {
				a.wantNext(t, uid(1), 59)
				if p.Again(); r.store.Record(uid(1)).Epoch == 0 {
					t.Error("the key is not acquired anew")
				}
				settle()
				wantReleased(t, r, uid(1), 59)
			}
		})
	}
}

func TestMigratingKeyDoesNotBlockOtherKeysInBatch(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		r.store.Freeze(migratingRange)
		settle()
		rep, err := a.Alloc(context.Background(), &seqpb.AllocRequest{Space: "uid", Uids: []uint64{1, 5 << 8}, TimeoutMs: 200})
		if err != nil || rep.First[1] != 1 || len(rep.Failures) != 1 || rep.Failures[0].Index != 0 || rep.Failures[0].Code != seqpb.Code_CODE_NOT_READY {
			t.Errorf("%+v, %v", rep, err)
		}
	})
}

func TestIncomingKeysAreNotServedUntilMigrationCompletes(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		a.take(t, uid(1), 57)
		p := r.store.Freeze(migratingRange)
		settle()
		p.Seal()
		p.Commit(false)
		settle()
		rec := r.store.Export(uid(1))
		rec.Floor, rec.Bound = 67, 67 // The other Set issued ten numbers.
		activate := r.store.Back(migratingRange, true, rec)
		settle()
		short, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		if _, err := a.Local().AllocOne(short, uid(1), 1, nil); failureOf(err).Code != seqpb.Code_CODE_NOT_READY {
			t.Errorf("before activation: %v", err)
		}
		short, cancel = context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		if cur, err := a.currentOne(short, uid(1)); failureOf(err).Code != seqpb.Code_CODE_NOT_READY {
			t.Errorf("read before activation: %d, %v", cur, err)
		}
		var wg sync.WaitGroup
		wg.Go(func() { a.wantNext(t, uid(1), 68) })
		time.Sleep(100 * time.Millisecond)
		activate()
		wg.Wait()
		a.wantCurrent(t, uid(1), 68)
	})
}

func TestSkippedNumbersAreStillReportedAfterCanceledMigration(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		a.take(t, uid(1), 7)
		a.Kill()
		r.store.Expire("a1")
		r.store.Assign("b1")
		settle()
		b.net.SetDelay(20 * time.Millisecond)
		gone, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
		defer cancel()
		if _, err := b.Local().AllocOne(gone, uid(1), 150, nil); err == nil {
			t.Fatal("answered too soon for this test")
		}
		settle()
		p := r.store.Freeze(migratingRange)
		time.Sleep(200 * time.Millisecond)
		if p.Waiting() != 0 {
			t.Fatal("not vacated")
		}
		if got := r.store.Record(uid(1)); got != (state.Record{Floor: 100, Bound: 100, GapAtFloor: true}) {
			t.Errorf("record %+v, want the gap at its floor still", got)
		}
		p.Thaw()
		if res := b.take(t, uid(1), 1); res.First != 101 || res.GapFrom != 1 || res.GapTo != 100 {
			t.Errorf("%+v", res)
		}
	})
}

// The reply to a range reservation arrives after a migration has blocked the key. The node must
// neither issue the reserved numbers nor skip them.
func TestMigrationDuringInFlightReservationSkipsNoNumbers(t *testing.T) {
	for _, fate := range []storetest.Fate{storetest.Deliver, storetest.LoseReply, storetest.LoseRequest} {
		inRig(t, storetest.Config{}, func(r *rig) {
			a, _ := bootPair(r)
			a.take(t, uid(1), 40)
			settle()
			a.net.SetDelay(20 * time.Millisecond)
			a.net.Fates(fate)
			a.take(t, uid(1), 20) // triggers a prefetch
			var waiting sync.WaitGroup
			waiting.Go(func() { _, _ = a.Local().AllocOne(context.Background(), uid(2), 1, nil) })
			time.Sleep(22 * time.Millisecond)
			a.net.SetDelay(time.Millisecond)
			p := r.store.Freeze(migratingRange)
			time.Sleep(300 * time.Millisecond)
			if p.Waiting() != 0 {
				t.Fatal("not vacated")
			}
			wantReleased(t, r, uid(1), 60)
			if e := r.store.Export(uid(2)); e.Floor != 0 {
				t.Errorf("fate %d: a key that issued nothing leaves at %d", fate, e.Floor)
			}
			p.Thaw()
			a.wantNext(t, uid(1), 61)
			waiting.Wait()
			a.wantNext(t, uid(2), 2)
		})
	}
}

func TestRestartedProcessFinishesPreparingKeysForMigration(t *testing.T) {
	for _, at := range []time.Duration{0, time.Millisecond, 3 * time.Millisecond, 5 * time.Millisecond, 8 * time.Millisecond, 50 * time.Millisecond} {
		for _, fates := range [][]storetest.Fate{nil, {storetest.LoseReply, storetest.LoseReply}, {storetest.Hold, storetest.Hold}} {
			inRig(t, storetest.Config{}, func(r *rig) {
				a, _ := bootPair(r)
				a.take(t, uid(1), 57)
				a.net.Fates(fates...)
				p := r.store.Freeze(migratingRange)
				time.Sleep(at)
				a.Kill()
				a = r.boot("a1")
				settle()
				if p.Waiting() != 0 {
					t.Fatalf("died after %v: not vacated", at)
				}
				r.store.Redeliver(a.net)
				wantReleased(t, r, uid(1), 57)
				p.Thaw()
				a.wantNext(t, uid(1), 58)
			})
		}
	}
}

// The process crashes while its keys are blocked for a migration. The migration is then canceled,
// so the restarted process must unblock the keys.
func TestKeysAreServedAgainAfterCrashDuringCanceledMigration(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		a.take(t, uid(1), 57)
		a.net.Fates(storetest.Hold, storetest.Hold, storetest.Hold)
		p := r.store.Freeze(migratingRange)
		time.Sleep(3 * time.Millisecond) // Wait until the key is blocked.
		a.Kill()
		p.Thaw()
		a = r.boot("a1")
		if cell, ok := a.arena.Find(uid(1)); ok {
			if _, _, closed := cell.Load(); !closed {
				t.Fatal("the scenario does not close the key")
			}
		}
		a.wantCurrent(t, uid(1), 57)
		a.wantNext(t, uid(1), 58)
		r.store.Redeliver(a.net)
		a.wantNext(t, uid(1), 59)
	})
}

// The process dies just before its keys migrate to another Set. After the restart it must discard
// its stale counters, so that it does not use them when the keys migrate back.
func TestRestartedProcessFreesKeysThatMigratedAway(t *testing.T) {
	for _, called := range []bool{false, true} {
		inRig(t, storetest.Config{}, func(r *rig) {
			a, _ := bootPair(r)
			a.take(t, uid(1), 57)
			settle()
			a.net.Fates(storetest.LoseRequest, storetest.LoseRequest, storetest.LoseRequest)
			p := r.store.Freeze(migratingRange)
			time.Sleep(10 * time.Millisecond)
			if got := p.Vacate("a1", uid(1), 57); got != state.OK {
				t.Fatalf("not vacated: %v", got)
			}
			a.Kill()
			if got := p.Seal(); got != state.OK {
				t.Fatalf("not sealed: %v", got)
			}
			p.Commit(false)
			a = r.boot("a1")
			cell, ok := a.arena.Find(uid(1))
			if !ok {
				t.Fatal("the scenario keeps no key")
			}
			if _, _, closed := cell.Load(); !closed {
				t.Fatal("the scenario does not close the key")
			}
			if called {
				a.wantFailure(t, uid(1), seqpb.Code_CODE_NOT_OWNER)
			} else {
				time.Sleep(time.Minute) // Wait for an eviction pass.
				if _, held := a.arena.Find(uid(1)); held {
					t.Error("the key of another Set is still held")
				}
			}
			rec := r.store.Export(uid(1))
			rec.Floor, rec.Bound = 67, 67 // The other Set issued ten numbers.
			r.store.Back(migratingRange, false, rec)
			settle()
			a.wantNext(t, uid(1), 68)
		})
	}
}

func TestConcurrentDrainAndMigrationSkipNoNumbers(t *testing.T) {
	for _, first := range []string{"drain", "freeze"} {
		inRig(t, storetest.Config{}, func(r *rig) {
			a, b := bootPair(r)
			for i, k := range keyPerSection() {
				a.take(t, k, uint32(i+1))
			}
			var p storetest.Part
			if first == "freeze" {
				p = r.store.Freeze(migratingRange)
				time.Sleep(time.Millisecond)
			}
			r.store.Move("b1", allSections...)
			if first == "drain" {
				time.Sleep(time.Millisecond)
				p = r.store.Freeze(migratingRange)
			}
			settle()
			if p.Waiting() != 0 {
				t.Fatalf("%s first: not vacated", first)
			}
			for i, k := range keyPerSection() {
				if k.Position() <= migratingRange.Last { // The other keys keep their reservations.
					wantReleased(t, r, k, terms.Seq(i+1))
				}
			}
			p.Thaw()
			for i, k := range keyPerSection() {
				b.wantNext(t, k, terms.Seq(i+2))
			}
		})
	}
}

// Keys are handed over to another node just as their migration starts. The migration must wait
// until their last numbers are saved.
func TestMigrationWaitsForConcurrentHandover(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		a.take(t, uid(1), 57)
		settle()
		a.take(t, uid(1), 3) // The stores do not know about these numbers yet.
		a.net.SetDelay(20 * time.Millisecond)
		var waiting sync.WaitGroup
		waiting.Go(func() { _, _ = a.Local().AllocOne(context.Background(), uid(5<<terms.BlockShift), 1, nil) })
		time.Sleep(time.Millisecond) // Let the allocation above send its request to the stores.
		a.net.SetDelay(time.Millisecond)
		p := r.store.Freeze(migratingRange)
		time.Sleep(3 * time.Millisecond)
		r.store.Move("b1", allSections...)
		settle()
		waiting.Wait()
		if p.Waiting() != 0 {
			t.Error("not vacated")
		}
		wantReleased(t, r, uid(1), 60)
		p.Thaw()
		b.wantNext(t, uid(1), 61)
	})
}

// If the owner's machine is lost while a migration waits for it, the migration proceeds. The
// numbers that the owner may have issued are recorded as a gap.
func TestMachineLossDuringMigrationRecordsGap(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		a := r.boot("a1")
		a.take(t, uid(1), 7)
		a.net.Cut(true)
		p := r.store.Freeze(migratingRange)
		time.Sleep(time.Second)
		if p.Waiting() != 1 || p.Seal() != state.RefusedWaiting {
			t.Fatal("sealed under an owner that may still serve")
		}
		time.Sleep(2 * time.Second)
		if p.Waiting() != 0 {
			t.Fatal("a session that is over is waited for")
		}
		if e := r.store.Export(uid(1)); e.Floor != 100 || len(e.Gaps) != 1 || e.Gaps[0].To != 100 {
			t.Errorf("leaves as %+v, want a gap up to 100", e)
		}
	})
}

// If the stores reject a key's last number as inconsistent, the migration must not proceed.
func TestKeyWithInconsistentStoreRecordBlocksMigration(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		a.take(t, uid(1), 57)
		r.store.Put(uid(1), state.Record{Floor: 3, Bound: 3})
		p := r.store.Freeze(migratingRange)
		settle()
		if p.Waiting() != 1 {
			t.Error("vacated")
		}
		a.wantNext(t, uid(5<<terms.BlockShift), 1)
	})
}

func TestNoCallFailsWhileMigrationsStartAndAreCanceled(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		nodes := []*node{a, b}
		stop := make(chan struct{})
		var wg sync.WaitGroup
		for _, k := range keyPerSection()[:5] {
			wg.Go(func() {
				want := terms.Seq(1)
				for i := 0; ; i++ {
					select {
					case <-stop:
						return
					default:
					}
					res, err := nodes[i%2].Local().AllocOne(context.Background(), k, 3, nil)
					if failureOf(err).Code == seqpb.Code_CODE_NOT_OWNER {
						continue
					}
					if err != nil || res.First != want || res.GapTo != 0 {
						t.Errorf("%v: %+v, %v; want %d", k, res, err, want)
						return
					}
					want += 3
					time.Sleep(300 * time.Microsecond)
				}
			})
		}
		p := r.store.Freeze(migratingRange)
		for i := range 30 {
			time.Sleep(time.Duration(i) * time.Millisecond)
			if i%7 == 3 {
				r.store.Move([]string{"a1", "b1"}[i%2], allSections...)
			}
			p.Thaw()
			time.Sleep(time.Duration(30-i) * 300 * time.Microsecond)
			p = p.Again()
		}
		p.Thaw()
		settle()
		close(stop)
		wg.Wait()
	})
}

// Request IDs do not migrate with their keys, so replies must not promise to deduplicate requests
// that were sent before the migration.
func TestDeduplicationWindowRestartsWhenKeysMigrateIn(t *testing.T) {
	for name, missed := range map[string]bool{"heard of": false, "not heard of while they were away": true} {
		t.Run(name, func(t *testing.T) { migrateOutAndBack(t, missed) })
	}
}

// migrateOutAndBack migrates keys to another Set and back. If the missed parameter is true, the
// keys' owner is notified only after both migrations.
func migrateOutAndBack(t *testing.T, missed bool) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		id := make([]byte, 16)
		id[0] = 1
		since := func(u uint64, x byte) uint64 {
			t.Helper()
			id := append([]byte{x}, id[1:]...)
			rep, err := a.Alloc(context.Background(), &seqpb.AllocRequest{Space: "uid", Uids: []uint64{u}, RequestIds: [][]byte{id}})
			if err != nil || len(rep.Failures) > 0 {
				t.Fatal(rep, err)
			}
			return rep.WindowSinceMs
		}
		begin, far := since(1, 1), since(5<<8, 1)
		p := r.store.Freeze(migratingRange)
		settle()
		p.Thaw()
		if got := since(1, 2); got != begin {
			t.Errorf("a thaw moved the window from %d to %d", begin, got)
		}
		p = p.Again()
		settle()
		p.Seal()
		p.Commit(missed)
		time.Sleep(time.Second)
		back := uint64(time.Now().UnixMilli())
		r.store.Back(migratingRange, false, r.store.Export(uid(1)))
		settle()
		if got := since(1, 3); got < back {
			t.Errorf("claims to know all since %d, %d ms before they were back", got, back-got)
		}
		if got := since(5<<8, 2); got != far {
			t.Errorf("the window of a section that nothing came into moved from %d to %d", far, got)
		}
	})
}
