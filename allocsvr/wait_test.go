package allocsvr

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestAllocationsReadsAndAdvancesWaitAlike(t *testing.T) {
	const timeout, event = time.Second, 305 * time.Millisecond
	calls := map[string]func(context.Context, *node) error{
		"allocation": func(ctx context.Context, n *node) error {
			asks := []issue.Ask{{Key: uid(1), N: 1}}
			n.Local().AllocEach(ctx, asks, timeout)
			return asks[0].Err
		},
		"read": func(ctx context.Context, n *node) error {
			reads := []issue.Read{{Key: uid(1)}}
			issuer := n.serving.Load().issuer
			issuer.ReadCold(ctx, reads, issuer.ReadReady(reads), timeout)
			return reads[0].Err
		},
		"advance": func(ctx context.Context, n *node) error {
			asks := []issue.Advance{{Key: uid(1), To: 100}}
			n.AdvanceEach(ctx, asks, timeout)
			return asks[0].Err
		},
	}
	endings := []struct {
		name string
		end  func(storetest.Part, context.CancelFunc)
		want error
		took time.Duration
	}{
		{"timeout", func(storetest.Part, context.CancelFunc) {}, sections.ErrMoving, timeout},
		{"cancellation", func(_ storetest.Part, cancel context.CancelFunc) { cancel() }, sections.ErrMoving, event},
		// The news takes one trip of 1 ms, and the call's own operation two.
		{"thaw", func(p storetest.Part, _ context.CancelFunc) { p.Thaw() }, nil, event + 3*time.Millisecond},
	}
	for kind, call := range calls {
		for _, e := range endings {
			t.Run(kind+" until "+e.name, func(t *testing.T) {
				inRig(t, storetest.Config{Auto: true}, func(r *rig) {
					a := r.boot("a1")
					part := r.store.Freeze(migratingRange)
					settle()
					ctx, cancel := context.WithCancel(context.Background())
					defer cancel()
					time.AfterFunc(event, func() { e.end(part, cancel) })
					begun := time.Now()
					err := call(ctx, a)
					if took := time.Since(begun); !errors.Is(err, e.want) || took != e.took {
						r.t.Errorf("got %v after %v, want %v after %v", err, took, e.want, e.took)
					}
					if n := a.issueCounters.Waiting.Load(); n != 0 {
						r.t.Errorf("%d requests still count as waiting", n)
					}
				})
			})
		}
	}
}

func TestAdvancesOfOneKeyAreAppliedInRequestOrder(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		a := r.boot("a1")
		const keys, rounds = 50, 6
		var asks []issue.Advance
		for round := range terms.Seq(rounds) {
			for k := range uint64(keys) {
				asks = append(asks, issue.Advance{Key: uid(k), To: 10 * (round + 1)})
			}
		}
		a.AdvanceEach(context.Background(), asks, time.Second)
		for i, ask := range asks {
			if ask.Err != nil || ask.Now != ask.To || ask.Before >= ask.To {
				t.Fatalf("advance %d to %d went from %d to %d: %v", i, ask.To, ask.Before, ask.Now, ask.Err)
			}
		}
	})
}

func TestExactAllocationFailsPlainlyOnlyIfItWasNeverSent(t *testing.T) {
	const timeout = 5 * time.Millisecond
	for _, c := range []struct {
		name  string
		fault func(*node)
		want  seqpb.Code
		// replayed is whether the stores have committed the first attempt.
		replayed bool
	}{
		{"the reply comes after the deadline", func(n *node) { n.net.SetDelay(4 * timeout) }, seqpb.Code_CODE_OK, true},
		{"the connection breaks after the commit", func(n *node) {
			time.AfterFunc(1500*time.Microsecond, n.net.Break)
		}, seqpb.Code_CODE_OK, true},
		{"the leader is unreachable after the commit", func(n *node) {
			time.AfterFunc(1500*time.Microsecond, func() { n.net.Cut(true); n.net.Break() })
		}, seqpb.Code_CODE_UNKNOWN_RESULT, true},
		{"there is no leader", func(n *node) {
			n.net.Cut(true)
			n.net.Break()
			settle()
		}, seqpb.Code_CODE_NOT_READY, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			inRig(t, storetest.Config{Auto: true, TTL: time.Minute}, func(r *rig) {
				t := r.t
				r.store.Apply(state.SetVersion{Version: state.MaxVersion})
				r.store.Apply(state.SetExact{Space: "uid", Exact: true, NowMS: time.Now().UnixMilli()})
				a := r.boot("a1")
				settle()
				alloc := func(timeout time.Duration) issue.Ask {
					asks := []issue.Ask{{Key: uid(1), N: 1, ID: &[requestIDBytes]byte{1}}}
					a.Local().AllocEach(context.Background(), asks, timeout)
					return asks[0]
				}
				c.fault(a)
				first := alloc(timeout)
				if code := failureOf(first.Err).Code; code != c.want || (first.First == 1) != (code == seqpb.Code_CODE_OK) {
					t.Fatalf("got %d, %v; want code %v", first.First, first.Err, c.want)
				}
				a.net.Cut(false)
				a.net.Break()
				time.Sleep(time.Second)
				if retry := alloc(time.Second); retry.Err != nil || retry.First != 1 || retry.Replayed != c.replayed {
					t.Errorf("the retry got %+v, %v; want 1, replayed: %t", retry.Result, retry.Err, c.replayed)
				}
				a.wantNext(t, uid(1), 2)
			})
		})
	}
}
