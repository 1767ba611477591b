package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// exactPair is a client of two nodes that both recommend a for the exact space of uids.
type exactPair struct {
	*fakeCluster
	c    *client.Client
	a, b *fakeNode
}

func withExactPair(t *testing.T, test func(*testing.T, exactPair)) {
	for seed := range uint64(4) { // The client starts at either node.
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1", "b:1")
			p := exactPair{fakeCluster: f, a: f.nodes["a:1"], b: f.nodes["b:1"]}
			f.change(func() {
				f.Spaces[0].Exact = true
				p.a.prefer, p.b.prefer = "a:1", "a:1"
				f.moveAll("b:1")
				f.Push()
			})
			p.c = dial(t, f, client.WithSeed(seed))
			p.alloc(t)
			test(t, p)
		})
	}
}

// alloc makes a call, and returns how long it took and whether it was sent to a.
func (p exactPair) alloc(t *testing.T) (took time.Duration, triedA bool) {
	t.Helper()
	before := p.arrivals()
	took = timed(func() { succeeds(p.c.Alloc(t.Context(), client.UID(1)))(t) })
	return took, p.arrivals() > before
}

func TestClientUsesTheRecommendedNode(t *testing.T) {
	withExactPair(t, func(t *testing.T, p exactPair) {
		if _, triedA := p.alloc(t); !triedA {
			t.Error("the call went to another node")
		}
	})
}

func TestSilentNodeCausesASecondAttemptAndIsAvoidedForTenSeconds(t *testing.T) {
	withExactPair(t, func(t *testing.T, p exactPair) {
		stuck := p.block("a:1")
		if took, triedA := p.alloc(t); !triedA || took < 250*time.Millisecond || took > 260*time.Millisecond {
			t.Errorf("the failover took %v", took)
		}
		close(stuck)
		for _, step := range []struct {
			pause time.Duration
			wantA bool
		}{{9 * time.Second, false}, {2 * time.Second, true}} {
			time.Sleep(step.pause)
			p.alloc(t) // Its reply recommends a.
			if _, triedA := p.alloc(t); triedA != step.wantA {
				t.Errorf("want %+v", step)
			}
		}
	})
}

func TestNodeThatCannotCommitIsLeftAtOnce(t *testing.T) {
	withExactPair(t, func(t *testing.T, p exactPair) {
		p.change(func() { p.a.fail = func(string) seqpb.Code { return seqpb.Code_CODE_NOT_READY } })
		if took, _ := p.alloc(t); took > 10*time.Millisecond {
			t.Errorf("the call took %v", took)
		}
	})
}

func TestCongestionAtAnotherNodeDoesNotPreventAFailover(t *testing.T) {
	withExactPair(t, func(t *testing.T, p exactPair) {
		p.change(func() { p.b.congested = true })
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			for ctx.Err() == nil { // The names are not exact, and b owns them.
				p.c.Alloc(ctx, client.In("conv", "x"))
				time.Sleep(7 * time.Millisecond)
			}
		}()
		time.Sleep(100 * time.Millisecond)
		defer close(p.block("a:1"))
		if took, _ := p.alloc(t); took < 800*time.Millisecond || took > time.Second {
			t.Errorf("the failover took %v, want it once the node counts as dead", took)
		}
		cancel()
		time.Sleep(time.Second)
	})
}

func TestRetriesOfBusyKeysLeaveABudgetForAFailover(t *testing.T) {
	withExactPair(t, func(t *testing.T, p exactPair) {
		p.change(func() { p.b.fail = func(string) seqpb.Code { return seqpb.Code_CODE_BUSY } })
		for range 50 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			p.c.Alloc(ctx, client.In("conv", "x"))
			cancel()
		}
		p.change(func() { p.b.fail = nil })
		defer close(p.block("a:1"))
		if took, _ := p.alloc(t); took > 260*time.Millisecond {
			t.Errorf("the failover took %v", took)
		}
	})
}
