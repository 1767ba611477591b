package allocsvr

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// allocWithID allocates one number with a request ID. It also returns the time since which the node
// remembers request IDs.
func (n *node) allocWithID(t *testing.T, k terms.Key, id byte) (first uint64, replayed bool, since uint64) {
	t.Helper()
	rep, err := n.Alloc(context.Background(), &seqpb.AllocRequest{Space: "uid", Uids: []uint64{k.Hi}, RequestIds: [][]byte{rid(id)[:]}})
	if err != nil || len(rep.Failures) > 0 {
		t.Fatalf("%s: key %v: %+v, %v", n.name, k, rep, err)
	}
	return rep.First[0], len(rep.Replayed) > 0, rep.WindowSinceMs
}

// bootWithRequestIDs starts two nodes. On the first, it allocates with request ID 1 for one key in
// each section.
func bootWithRequestIDs(t *testing.T, r *rig) (a, b *node, since []uint64) {
	t.Helper()
	a, b = bootPair(r)
	for _, k := range keyPerSection() {
		a.take(t, k, 10)
		first, _, s := a.allocWithID(t, k, 1)
		if first != 11 {
			t.Fatal(first)
		}
		since = append(since, s)
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(time.Second)
	return a, b, since
}

func wantRemembered(t *testing.T, n *node, since []uint64) {
	t.Helper()
	for i, k := range keyPerSection() {
		if first, replayed, s := n.allocWithID(t, k, 1); first != 11 || !replayed || s != since[i] {
			t.Errorf("%s: key %v: %d, replayed %v, since %d; want 11, replayed, since %d", n.name, k, first, replayed, s, since[i])
		}
	}
}

func wantForgotten(t *testing.T, n *node, k terms.Key, moved uint64) {
	t.Helper()
	if first, replayed, since := n.allocWithID(t, k, 1); replayed || first != 12 || since < moved {
		t.Errorf("%s: key %v: %d, replayed %v, since %d; want a new number, and since %d or later", n.name, k, first, replayed, since, moved)
	}
}

func TestHandoverTransfersRequestIDs(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b, since := bootWithRequestIDs(t, r)
		r.store.Move("b1", allSections...)
		settle()
		if n := r.peers.Calls(); n != 1 {
			t.Errorf("%d messages for 8 small windows", n)
		}
		wantRemembered(t, b, since)
		for _, k := range keyPerSection() {
			b.wantNext(t, k, 12)
		}
		r.store.Move("a1", allSections...)
		settle()
		wantRemembered(t, a, since)
		if st := b.Stats(); st.WindowsTaken != 8 || st.WindowsSent != 8 || st.WindowsUnsent != 0 {
			t.Errorf("%+v", st)
		}
	})
}

func TestStoppingNodeTransfersRequestIDsToNextOwner(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b, since := bootWithRequestIDs(t, r)
		if err := a.Stop(context.Background()); err != nil {
			t.Fatal(err)
		}
		settle()
		wantRemembered(t, b, since)
	})
}

func TestStoppingNodeSkipsRequestIDTransferWhenOutOfTime(t *testing.T) {
	stopWithSlowTransfers(t, 10*time.Second, 4)
}

func TestStopThatOutlastsItsTimeoutKeepsAllRequestIDs(t *testing.T) {
	stopWithSlowTransfers(t, time.Hour, 8)
}

func stopWithSlowTransfers(t *testing.T, deadline time.Duration, wantCaches uint64) {
	testenv.Slow(t)
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := r.boot("a1", func(c *Config) { c.StopTimeout = 10 * time.Second }), r.boot("b1")
		r.store.Assign("a1")
		settle()
		// Create so many keys that each of the 8 sections is a group of its own, and so many request IDs
		// that their transfer can be skipped.
		touchAll(t, a, 8*32<<10, func(i uint64) uint64 { return 64*terms.BlockSize + i }, 1)
		for block := range uint64(64) {
			q := &seqpb.AllocRequest{Space: "uid"}
			for i := range uint64(terms.BlockSize) {
				q.Uids, q.RequestIds = append(q.Uids, block*terms.BlockSize+i), append(q.RequestIds, rid(1)[:])
			}
			if rep, err := a.Alloc(context.Background(), q); err != nil || len(rep.Failures) > 0 {
				t.Fatal(rep, err)
			}
		}
		r.peers.SetDelay(2 * time.Second)
		ctx, cancel := context.WithTimeout(context.Background(), deadline)
		defer cancel()
		if err := a.Stop(ctx); err != nil {
			t.Fatal(err)
		}
		settle()
		for block := range uint64(64) {
			b.wantNext(t, uid(block*terms.BlockSize), 2)
		}
		if taken := b.Stats().WindowsTaken; taken != wantCaches {
			t.Errorf("%d caches arrived, want the %d that there was time for", taken, wantCaches)
		}
	})
}

func TestRetryAfterHandoverReportsSameGapAsOriginalReply(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1")
		r.store.Assign("a1")
		settle()
		a.take(t, uid(1), 57)
		a.Kill()
		r.store.Expire("a1")
		b, c := r.boot("b1"), r.boot("c1")
		r.store.Assign("b1")
		settle()
		want, err := b.Local().AllocOne(context.Background(), uid(1), 2, rid(1))
		if err != nil || want.GapTo != 100 {
			t.Fatal(want, err)
		}
		r.store.Move("c1", allSections...)
		settle()
		want.Replayed = true
		if again, err := c.Local().AllocOne(context.Background(), uid(1), 2, rid(1)); err != nil || again != want {
			t.Errorf("again: %+v, %v; want %+v", again, err, want)
		}
	})
}

func TestHandoverOfEmptySectionsSendsNoPeerMessages(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		_, b := bootPair(r)
		r.store.Move("b1", allSections...)
		settle()
		b.wantNext(t, uid(1), 1)
		if n := r.peers.Calls(); n != 0 {
			t.Errorf("%d messages", n)
		}
	})
}

func TestIncompleteOrCorruptCacheTransferIsDiscarded(t *testing.T) {
	for name, hook := range map[string]func(*seqpb.TakeWindowRequest) bool{
		"lost":            func(*seqpb.TakeWindowRequest) bool { return false },
		"one part of two": func(q *seqpb.TakeWindowRequest) bool { return halve(q) },
		"changed":         func(q *seqpb.TakeWindowRequest) bool { q.Parts[0].Window[20] ^= 1; return true },
		"another section": func(q *seqpb.TakeWindowRequest) bool { q.Parts[0].Section ^= 1; return true },
		"another cluster": func(q *seqpb.TakeWindowRequest) bool { q.ClusterId = "other"; return true },
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, storetest.Config{}, func(r *rig) {
				_, b, _ := bootWithRequestIDs(t, r)
				r.peers.Hook(hook)
				moved := uint64(time.Now().UnixMilli())
				r.store.Move("b1", 0)
				time.Sleep(2700 * time.Millisecond)
				if node, _ := r.store.Owner(0); node != "b1" {
					t.Fatalf("the section is %q's", node)
				}
				wantForgotten(t, b, keyPerSection()[0], moved)
			})
		})
	}
}

// If the next owner does not respond, the first handover waits for a full timeout. Later handovers
// barely wait.
func TestUnresponsiveNextOwnerDelaysHandoverOnlyBriefly(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		_, b, _ := bootWithRequestIDs(t, r)
		r.peers.SetDelay(time.Hour)
		moved := uint64(time.Now().UnixMilli())
		r.store.Move("b1", 0)
		time.Sleep(2520 * time.Millisecond)
		// The unresponsive node is skipped for a while, so this handover does not wait.
		r.store.Move("b1", 1)
		time.Sleep(20 * time.Millisecond)
		// After the cooldown, the unresponsive node is tried again with a shorter timeout.
		time.Sleep(time.Second)
		r.store.Move("b1", 2)
		time.Sleep(220 * time.Millisecond)
		for no := range terms.Section(3) {
			if node, _ := r.store.Owner(no); node != "b1" {
				t.Errorf("section %d is %q's", no, node)
			}
			wantForgotten(t, b, keyPerSection()[no], moved)
		}
		// Once the node responds again, it receives request IDs.
		r.peers.SetDelay(time.Millisecond)
		time.Sleep(2 * time.Second)
		r.store.Move("b1", 3)
		settle()
		if first, replayed, _ := b.allocWithID(t, keyPerSection()[3], 1); first != 11 || !replayed {
			t.Errorf("%d, replayed %v", first, replayed)
		}
	})
}

func TestRequestIDsReachSlowNextOwner(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		_, b, since := bootWithRequestIDs(t, r)
		r.peers.SetDelay(2400 * time.Millisecond)
		r.store.Move("b1", allSections...)
		time.Sleep(2500 * time.Millisecond)
		wantRemembered(t, b, since)
	})
}

// The leader picks a different next owner while request IDs are being sent to an unresponsive node.
// The IDs must reach the node that was picked last.
func TestRequestIDsFollowChangeOfNextOwner(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b, since := bootWithRequestIDs(t, r)
		c := r.boot("c1")
		r.peers.Listen("b1:1", nil)
		r.store.Move("b1", allSections...)
		time.Sleep(500 * time.Millisecond)
		if node, _ := r.store.Owner(0); node != "a1" {
			t.Fatalf("released to %q without its window", node)
		}
		r.store.Move("c1", allSections...)
		settle()
		wantRemembered(t, c, since)
		if st := a.Stats(); st.WindowsSent != 8 || st.WindowsUnsent != 0 || b.serving.Load().Stage().Bytes() != 0 {
			t.Errorf("%+v", st)
		}
	})
}

// Node a1 sends its request IDs to b1, but the leader then assigns the sections back to a1.
func TestNodeStillDeduplicatesRetriesAfterItsSectionsAreAssignedBack(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b, since := bootWithRequestIDs(t, r)
		a.net.SetDelay(30 * time.Millisecond)
		r.store.Move("b1", allSections...)
		time.Sleep(45 * time.Millisecond)
		if b.serving.Load().Stage().Bytes() == 0 {
			t.Fatal("nothing was sent to b1")
		}
		r.store.Move("a1", allSections...)
		time.Sleep(400 * time.Millisecond)
		if node, epoch := r.store.Owner(0); node != "a1" || epoch != 2 {
			t.Fatalf("the section is %q's at epoch %d", node, epoch)
		}
		wantRemembered(t, a, since)
	})
}

// The next owner is unresponsive, and the leader reassigns the sections to their current owner.
func TestCanceledHandoverDoesNotWaitForUnresponsivePeer(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, _, since := bootWithRequestIDs(t, r)
		r.peers.Listen("b1:1", nil)
		r.store.Move("b1", allSections...)
		time.Sleep(500 * time.Millisecond)
		r.store.Move("a1", allSections...)
		settle()
		wantRemembered(t, a, since)
		if st := a.Stats(); st.WindowsUnsent != 0 {
			t.Errorf("%+v", st)
		}
	})
}

// After a handover, the old owner keeps a copy of the section's request IDs. It must not use that
// copy once another node has served the section.
func TestOldRequestIDsAreDiscardedOnceAnotherNodeHasServedTheKeys(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b, _ := bootWithRequestIDs(t, r)
		r.store.Move("b1", 0)
		settle()
		b.take(t, keyPerSection()[0], 1)
		b.Kill()
		moved := uint64(time.Now().UnixMilli())
		r.store.Expire("b1")
		r.store.Assign("a1", 0)
		settle()
		if first, replayed, since := a.allocWithID(t, keyPerSection()[0], 1); replayed || first <= 12 || since < moved {
			t.Errorf("%d, replayed %v, since %d; want a new number, and since %d or later", first, replayed, since, moved)
		}
	})
}

// If none of the successive next owners responds, the section is handed over without its cache.
func TestHandoverCompletesAfterSeveralUnresponsiveNextOwners(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		_, b, _ := bootWithRequestIDs(t, r)
		r.boot("c1")
		r.peers.SetDelay(time.Hour)
		moved := uint64(time.Now().UnixMilli())
		r.store.Move("b1", 0)
		time.Sleep(2400 * time.Millisecond)
		r.store.Move("c1", 0)
		time.Sleep(500 * time.Millisecond)
		r.store.Move("b1", 0)
		time.Sleep(520 * time.Millisecond)
		if node, _ := r.store.Owner(0); node != "b1" {
			t.Fatalf("the section is %q's", node)
		}
		wantForgotten(t, b, keyPerSection()[0], moved)
	})
}

func TestNewOwnerIgnoresRequestIDsLeftOverFromAbortedHandover(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b, _ := bootWithRequestIDs(t, r)
		c := r.boot("c1")
		// Slow down the old owner's messages, so that the leader can pick another new owner
		// meanwhile.
		a.net.SetDelay(30 * time.Millisecond)
		r.store.Move("b1", 0)
		time.Sleep(45 * time.Millisecond)
		if b.serving.Load().Stage().Bytes() == 0 {
			t.Fatal("nothing was sent to b1")
		}
		moved := uint64(time.Now().UnixMilli())
		r.store.Move("c1", 0)
		time.Sleep(400 * time.Millisecond)
		wantForgotten(t, c, keyPerSection()[0], moved)
		c.take(t, keyPerSection()[0], 1)
		r.peers.Listen("b1:1", nil)
		r.store.Move("b1", 0)
		time.Sleep(2700 * time.Millisecond)
		if first, replayed, since := b.allocWithID(t, keyPerSection()[0], 1); replayed || first != 14 || since < moved {
			t.Errorf("b1 used what was sent for an earlier epoch: %d, %v, %d", first, replayed, since)
		}
	})
}

func TestRestartedOwnerResendsRequestIDs(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b, since := bootWithRequestIDs(t, r)
		a.net.SetDelay(30 * time.Millisecond)
		r.store.Move("b1", allSections...)
		time.Sleep(45 * time.Millisecond)
		a.Kill()
		r.boot("a1")
		time.Sleep(300 * time.Millisecond)
		wantRemembered(t, b, since)
		if n := r.peers.Calls(); n < 2 {
			t.Errorf("%d messages", n)
		}
	})
}

func TestRequestIDTransferWithWrongClusterOrSessionIsRejected(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		_, b, _ := bootWithRequestIDs(t, r)
		seen := make(chan *seqpb.TakeWindowRequest, 8)
		r.peers.Hook(func(q *seqpb.TakeWindowRequest) bool { seen <- q; return true })
		r.store.Move("b1", 3)
		sent := <-seen
		settle()
		for want, change := range map[seqpb.RefusalCode]func(q *seqpb.TakeWindowRequest){
			seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER:   func(q *seqpb.TakeWindowRequest) { q.ClusterId = "other" },
			seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED: func(q *seqpb.TakeWindowRequest) { q.ToSession += 7 },
			seqpb.RefusalCode_REFUSAL_INVALID:         func(q *seqpb.TakeWindowRequest) { q.FromSession = 0 },
		} {
			q := *sent
			change(&q)
			if rep, err := b.TakeWindow(context.Background(), &q); err != nil || rep.GetRefusal().GetCode() != want {
				t.Errorf("got %+v, %v; want %v", rep, err, want)
			}
		}
		// A late duplicate of the transfer is accepted and discarded.
		if rep, err := b.TakeWindow(context.Background(), sent); err != nil || rep.Refusal != nil || b.serving.Load().Stage().Bytes() != 0 {
			t.Errorf("%+v, %v", rep, err)
		}
	})
}

func halve(q *seqpb.TakeWindowRequest) bool {
	q.Parts = slices.Clone(q.Parts[:len(q.Parts)/2])
	return true
}
