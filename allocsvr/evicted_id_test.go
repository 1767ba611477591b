package allocsvr

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// inExactRig runs f with two nodes, an exact space, and stores that keep few generated IDs.
func inExactRig(t *testing.T, f func(t *testing.T, a, b *node)) {
	t.Helper()
	inRig(t, storetest.Config{Auto: true, TTL: time.Minute}, func(r *rig) {
		r.store.Apply(state.SetVersion{Version: state.MaxVersion})
		r.store.Apply(state.SetExact{Space: "uid", Exact: true, NowMS: 1})
		r.store.Apply(state.Round{NowMS: 1, AgeMS: 1, GeneratedMax: 1})
		a, b := r.boot("a1"), r.boot("a2")
		settle()
		f(r.t, a, b)
	})
}

// evictGeneratedIDs allocates on other keys than uid 1.
func (n *node) evictGeneratedIDs() {
	asks := make([]issue.Ask, 3000)
	for i := range asks {
		asks[i] = issue.Ask{Key: uid(uint64(2 + i)), N: 1}
	}
	n.Local().AllocEach(context.Background(), asks, time.Second)
}

func TestCallersEvictedIDIsRefusedAsExpired(t *testing.T) {
	inExactRig(t, func(t *testing.T, a, b *node) {
		id := terms.NewIDSource().Next()
		if _, err := a.Local().AllocOne(t.Context(), uid(1), 1, &id); err != nil {
			t.Fatal(err)
		}
		b.evictGeneratedIDs()
		if r, err := b.Local().AllocOne(t.Context(), uid(1), 1, &id); failureOf(err).Code != seqpb.Code_CODE_REQUEST_ID_EXPIRED {
			t.Errorf("the retry got %+v, %v", r, err)
		}
		a.wantNext(t, uid(1), 2)
	})
}

func TestNodesOwnResendOfAnEvictedIDHasAnUnknownResult(t *testing.T) {
	inExactRig(t, func(t *testing.T, a, b *node) {
		time.AfterFunc(1500*time.Microsecond, func() { // between the commit and its reply
			a.net.Cut(true)
			a.net.Break()
			b.evictGeneratedIDs()
			a.net.Cut(false)
			a.net.Break()
		})
		asks := []issue.Ask{{Key: uid(1), N: 1}}
		a.Local().AllocEach(t.Context(), asks, time.Minute)
		if failureOf(asks[0].Err).Code != seqpb.Code_CODE_UNKNOWN_RESULT {
			t.Errorf("got %+v, %v", asks[0].Result, asks[0].Err)
		}
		b.wantNext(t, uid(1), 2)
	})
}
