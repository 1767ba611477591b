package allocsvr

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

// resident restores the default settings, with which uid is resident and conv is not.
func resident(c *Config) { c.Spaces = nil }

func everyUID(i uint64) uint64 { return i }

// operations counts the operations that the store has applied, all of them if no kind is given.
func (r *rig) operations(kinds ...state.OpKind) (n int) {
	for _, b := range r.store.Executed() {
		for i := range b.Ops {
			for _, kind := range kinds {
				if b.Ops[i].Kind == kind {
					n++
				}
			}
		}
		if kinds == nil {
			n += len(b.Ops)
		}
	}
	return n
}

func TestHandoverCostsAFewOperationsPerSectionAndKeepsKeysInMemory(t *testing.T) {
	const keys = 20_000
	for name, change := range map[string]func(*Config){"resident": resident, "recorded": func(*Config) {}} {
		t.Run(name, func(t *testing.T) {
			inRig(t, storetest.Config{}, func(r *rig) {
				a, b := bootPair(r, change)
				touchAll(t, a, keys, everyUID, 1)
				conv, _ := terms.DefaultSpaces()[1].NameKey("room")
				a.take(t, conv, 3)
				time.Sleep(time.Minute)

				before := r.operations()
				for _, to := range []string{"b1", "a1", "b1"} {
					r.store.Move(to, allSections...)
					time.Sleep(time.Minute)
				}
				touchAll(t, b, keys, everyUID, 2)
				b.wantNext(t, conv, 4)
				// Each section is packed, released, fetched and accepted.
				if got, want := r.operations()-before, 3*4*len(allSections); got != want {
					t.Errorf("%d operations, want %d", got, want)
				}
				if st := b.Stats(); st.Loaded != 2*(keys+1) || st.Reservations != 0 || a.Stats().Keys != 0 {
					t.Errorf("the new owner has %+v, and the old one %d keys", st, a.Stats().Keys)
				}
			})
		})
	}
}

func TestNewOwnerRecordsTheQuietKeysThatTheOldOneHadNot(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _ := bootPair(r)
		a.take(t, uid(1), 5)
		a.take(t, uid(2), 5)
		time.Sleep(time.Minute)
		a.take(t, uid(2), 2)
		before := r.operations(state.OpReserve)
		r.store.Move("b1", allSections...)
		time.Sleep(time.Minute)
		if writes, floor := r.operations(state.OpReserve)-before, r.store.Record(uid(2)).Floor; writes != 1 || floor != 7 {
			t.Errorf("%d writes, and the floor is %d; want 1 and 7", writes, floor)
		}
	})
}

func TestLossOfAnOwnerDeclaresGapsForInheritedReservations(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, resident)
		a.take(t, uid(1), 5)
		r.store.Move("b1", allSections...)
		settle()
		b.wantNext(t, uid(1), 6)
		b.Kill()
		r.store.Expire("b1")
		r.store.Assign("a1")
		settle()
		if res := a.take(t, uid(1), 1); res.First != 101 || res.GapFrom != 1 || res.GapTo != 100 {
			t.Errorf("got %+v, want 101 after the gap 1..100", res)
		}
	})
}

func TestParcelOutlivesAnOwnerThatIsLostBeforeAcceptingIt(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		a.take(t, uid(1), 5)
		b.Kill()
		r.store.Move("b1", 0)
		time.Sleep(time.Second)
		r.store.Expire("b1")
		time.Sleep(time.Hour)
		r.store.Assign("a1")
		settle()
		a.wantNext(t, uid(1), 6)
	})
}

// A section of this many keys takes several batches to send.
const manyBatches = 280_000

func TestCrashAfterAnyBatchOfAHandoverSkipsNothing(t *testing.T) {
	testenv.Slow(t)
	inRig(t, storetest.Config{Sections: 1}, func(r *rig) {
		from, to := bootPair(r, resident)
		touchAll(t, from, manyBatches, everyUID, 1)
		next := terms.Seq(2)
		// Each message takes 1 ms.
		for after := time.Millisecond; after <= 11*time.Millisecond; after += time.Millisecond {
			r.store.Move(to.name, 0)
			time.Sleep(after)
			from.Kill()
			to.Kill()
			from, to = r.boot(to.name, resident), r.boot(from.name, resident)
			time.Sleep(200 * time.Millisecond)
			for u := uint64(0); u < manyBatches; u += parcel.PartKeys {
				from.wantNext(t, uid(u), next)
			}
			if from.Stats().Keys != manyBatches || to.Stats().Keys != 0 {
				t.Fatalf("after %v: the new owner has %d keys, the old one %d", after, from.Stats().Keys, to.Stats().Keys)
			}
			next++
		}
		if n := r.operations(state.OpReleaseKey, state.OpSpill); n != 0 {
			t.Errorf("%d operations released keys", n)
		}
	})
}

func TestRetriedBatchesOfAParcelDoNotGrow(t *testing.T) {
	testenv.Slow(t)
	inRig(t, storetest.Config{Sections: 1}, func(r *rig) {
		a, b := bootPair(r, resident)
		touchAll(t, a, manyBatches, everyUID, 1)
		a.net.Fates(storetest.LoseReply, storetest.LoseRequest, storetest.LoseReply, storetest.Copy)
		b.net.Fates(storetest.LoseReply, storetest.Copy)
		r.store.Move("b1", 0)
		time.Sleep(time.Second)
		touchAll(t, b, manyBatches, everyUID, 2)
		r.store.Redeliver(a.net)
		r.store.Redeliver(b.net)
		b.wantNext(t, uid(0), 3)
		for _, batch := range r.store.Executed() {
			bytes := 0
			for i := range batch.Ops {
				bytes += len(batch.Ops[i].Packed)
			}
			if bytes > 512<<10 {
				t.Errorf("a batch carries %d bytes", bytes)
			}
		}
	})
}

func TestKeysThatDoNotFitAtTheNewOwnerAreReleasedWithoutGap(t *testing.T) {
	const keys = 40_000
	sparse := func(i uint64) uint64 { return i/32<<terms.BlockShift | i%32 }
	small := func(c *Config) { c.ArenaMaxBytes = 2 << 20 }
	for _, crashAfter := range []time.Duration{4, 8, 12, 16, 1000} {
		t.Run(fmt.Sprintf("crash after %d ms", crashAfter), func(t *testing.T) {
			inRig(t, storetest.Config{Sections: 1}, func(r *rig) {
				a := r.boot("a1", resident)
				r.store.Assign("a1")
				b := r.boot("b1", resident, small)
				touchAll(t, a, keys, sparse, 1)
				r.store.Move("b1", 0)
				time.Sleep(crashAfter * time.Millisecond)
				b.Kill()
				b = r.boot("b1", resident, small)
				time.Sleep(time.Second)
				if held := b.Stats().Keys; held == 0 || r.operations(state.OpSpill) == 0 {
					t.Errorf("%d keys were loaded, and %d parts spilled", held, r.operations(state.OpSpill))
				}
				for i := uint64(0); i < keys; i += 100 {
					b.wantNext(t, uid(sparse(i)), 2)
					if bound := r.store.Record(uid(sparse(i))).Bound; bound < 2 {
						t.Fatalf("key %d issued 2, and its stored bound is %d", i, bound)
					}
				}
			})
		})
	}
}

func TestNodeThatStopsWhileItLoadsLeavesTheParcelToTheNextOwner(t *testing.T) {
	declined := 0
	for after := time.Millisecond; after < 10*time.Millisecond; after += time.Millisecond {
		inRig(t, storetest.Config{}, func(r *rig) {
			a, b := bootPair(r)
			a.take(t, uid(1), 5)
			r.store.Move("", 0)
			settle()
			r.store.Assign("b1", 0)
			time.Sleep(after - time.Millisecond)
			b.net.Fates(storetest.Deliver, storetest.LoseReply)
			r.store.Move("", 0)
			settle()
			if st := b.Stats(); st.Keys != 0 || st.Serving != 0 {
				t.Errorf("after %v: the node still has %+v", after, st)
			}
			r.store.Assign("a1", 0)
			settle()
			a.wantNext(t, uid(1), 6)
			declined += r.operations(state.OpDecline)
		})
	}
	if declined == 0 {
		t.Error("no parcel was declined")
	}
}

// The stores have released the key, so its old reservation must not come back to life.
func TestKeyWhoseEvictionWasUnansweredIsReservedAgainAfterHandover(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, idleAfter(time.Second))
		a.take(t, uid(1), 5)
		a.net.Fates(storetest.LoseReply)
		for r.store.Record(uid(1)).Epoch != 0 {
			time.Sleep(time.Millisecond)
		}
		r.store.Move("b1", 0)
		settle()
		if st := b.Stats(); st.Loaded != 1 || st.Keys != 0 {
			t.Errorf("%d keys were loaded, and %d are still held", st.Loaded, st.Keys)
		}
		b.wantNext(t, uid(1), 6)
		if bound := r.store.Record(uid(1)).Bound; bound != 105 {
			t.Errorf("the stored bound is %d, want 105", bound)
		}
	})
}

func TestMigrationGetsTheLastNumbersAtEveryStepOfAHandover(t *testing.T) {
	moving, staying := uid(1), uid(200)
	for _, to := range []string{"b1", ""} {
		for after := time.Duration(0); after < 12*time.Millisecond; after += 500 * time.Microsecond {
			inRig(t, storetest.Config{}, func(r *rig) {
				a, b := bootPair(r)
				a.take(t, moving, 5)
				a.take(t, staying, 7)
				r.store.Move(to, 0)
				time.Sleep(after)
				part := r.store.Freeze(sets.Range{Space: moving.Space, Last: 100})
				for part.Waiting() > 0 {
					time.Sleep(100 * time.Microsecond)
				}
				if got := r.store.Export(moving); got.Floor != 5 || len(got.Gaps) > 0 {
					t.Errorf("frozen after %v: exported %+v", after, got)
				}
				part.Thaw()
				settle()
				r.store.Assign("b1")
				settle()
				b.wantNext(t, moving, 6)
				b.wantNext(t, staying, 8)
				if bound := r.store.Record(moving).Bound; bound < 6 {
					t.Errorf("frozen after %v: 6 was issued, and the stored bound is %d", after, bound)
				}
			})
		}
	}
}

func TestParcelThatContradictsTheStoresBecomesGaps(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		a.take(t, uid(1), 5)
		a.take(t, uid(200), 5)
		r.store.Move("", 0)
		settle()
		r.store.Put(uid(1), state.Record{Floor: 50, Bound: 100, Epoch: 1})
		part := r.store.Freeze(sets.Range{Space: 1, Last: 100})
		part.Thaw()
		r.store.Assign("b1")
		settle()
		for _, k := range []terms.Key{uid(1), uid(200)} {
			if res := b.take(t, k, 1); res.First != 101 || res.GapTo != 100 {
				t.Errorf("key %v: got %+v, want 101 after a gap", k, res)
			}
		}
	})
}

func TestRestoreDiscardsParcels(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		a.take(t, uid(1), 5)
		r.store.Move("", 0)
		settle()
		r.store.Apply(state.Close{Reason: "a restore"})
		r.store.Apply(state.Reopen{})
		b.net.Break()
		time.Sleep(time.Second)
		r.store.Assign("b1")
		settle()
		if res := b.take(t, uid(1), 1); res.First != 101 || res.GapTo != 100 {
			t.Errorf("got %+v, want 101 after a gap", res)
		}
	})
}

func TestResidentKeysStayInMemoryAndAreWrittenOncePerStep(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		a := r.boot("a1", resident, idleAfter(time.Minute))
		conv, _ := terms.DefaultSpaces()[1].NameKey("room")
		a.take(t, conv, 1)
		time.Sleep(10 * time.Minute)
		if a.holds(conv) {
			t.Error("an idle key of another space is still held")
		}
		before := r.operations()
		for want := terms.Seq(1); want <= 40; want++ {
			a.wantNext(t, uid(1), want)
			time.Sleep(3 * time.Minute)
		}
		if n := r.operations() - before; n != 1 {
			t.Errorf("%d operations, want 1", n)
		}
	})
}

func TestResidentKeysAreEvictedWhenMemoryRunsShort(t *testing.T) {
	inRig(t, storetest.Config{Auto: true, Sections: 64}, func(r *rig) {
		a := r.boot("a1", resident, func(c *Config) { c.ArenaMaxBytes = 2 << 20 })
		touchAll(t, a, 40_000, everyUID, 1)
		touchAll(t, a, 40_000, everyUID, 2)
		if st := a.Stats(); st.Evicted == 0 {
			t.Errorf("nothing was evicted: %+v", st)
		}
		if spaces := a.serving.Load().spaceReports(); !spaces[0].Resident || spaces[1].Resident {
			t.Errorf("reported %+v and %+v", spaces[0], spaces[1])
		}
	})
}

func TestIdleResidentKeysGiveWayToRequestIDs(t *testing.T) {
	inRig(t, storetest.Config{Auto: true, Sections: 4}, func(r *rig) {
		a := r.boot("a1", resident, func(c *Config) { c.ArenaMaxBytes = 2 << 20 })
		touchAll(t, a, 80_000, everyUID, 1)
		time.Sleep(time.Hour)
		// These IDs fill 80 of the arena's 256 pages.
		request := func(i uint64) int64 {
			id := make([]byte, 16)
			binary.BigEndian.PutUint64(id, i+1)
			reply, err := a.Alloc(r.t.Context(), &seqpb.AllocRequest{Uids: []uint64{1}, RequestIds: [][]byte{id}})
			if err != nil || len(reply.Failures) > 0 {
				t.Fatalf("request %d: %v, %+v", i, err, reply)
			}
			return int64(reply.First[0])
		}
		first := request(0)
		for i := range uint64(10_000) {
			request(i)
			time.Sleep(5 * time.Millisecond)
		}
		if again := request(0); again != first {
			t.Errorf("the retry got %d after %d", again, first)
		}
	})
}
