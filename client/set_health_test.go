package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
)

var inBothSets = []client.Request{{Key: client.UID(1), N: 1}, {Key: client.UID(inS2), N: 1}}

// withLostSet runs a test from the moment in which s2 is killed, and again with s2 frozen.
func withLostSet(t *testing.T, test func(t *testing.T, c *client.Client, revive func())) {
	for _, frozen := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newTwoSets(t)
			c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			succeeds(c.AllocMany(t.Context(), inBothSets))(t)
			lost := s["s2"]
			stuck := lost.block("b:1")
			lost.change(func() { lost.nodes["b:1"].down = !frozen })
			test(t, c, func() {
				lost.change(func() { lost.nodes["b:1"].down = false })
				close(stuck)
			})
		})
	}
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

func forwarded(ctx context.Context) context.Context {
	return admission.WithOrigin(ctx, admission.Origin{Node: admission.NewNode(func() {})})
}

func TestDownSetFailsOnlyItsOwnKeysAtOnceUntilItReturns(t *testing.T) {
	withLostSet(t, func(t *testing.T, c *client.Client, revive func()) {
		go c.AllocMany(t.Context(), inBothSets)
		time.Sleep(4 * time.Second)
		if took := timed(func() { c.AllocMany(t.Context(), inBothSets) }); took < time.Second || took > 2*time.Second {
			t.Errorf("a call that began a second before the Set counted as down took %v", took)
		}
		took := timed(func() {
			rs, _ := c.AllocMany(t.Context(), inBothSets)
			if rs[0].Err != nil || !errors.Is(rs[1].Err, client.ErrUnavailable) || !strings.Contains(rs[1].Err.Error(), "Set s2 is down") {
				t.Errorf("%+v", rs)
			}
			gaps, _ := c.GapsMany(t.Context(), []client.Key{client.UID(1), client.UID(inS2)})
			if gaps[0].Err != nil || !errors.Is(gaps[1].Err, client.ErrUnavailable) {
				t.Errorf("%+v", gaps)
			}
			if _, err := c.Alloc(forwarded(t.Context()), client.UID(inS2)); !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("a forwarded call: %v", err)
			}
		})
		if took != 0 {
			t.Errorf("the calls took %v", took)
		}
		revive()
		time.Sleep(time.Second)
		succeeds(c.AllocMany(t.Context(), inBothSets))(t)
	})
}

func TestPatientCallsWaitForADownSet(t *testing.T) {
	for timeout, reqs := range map[time.Duration][]client.Request{5 * time.Second: inBothSets[1:], time.Minute: inBothSets} {
		withLostSet(t, func(t *testing.T, c *client.Client, revive func()) {
			c.AllocMany(t.Context(), inBothSets)
			time.Sleep(2 * time.Second)
			time.AfterFunc(3*time.Second, revive)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			succeeds(c.AllocMany(ctx, reqs))(t)
		})
	}
}

func TestRestartingOrOverloadedNodeIsNoDownSet(t *testing.T) {
	for _, overloaded := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1", "b:1")
			c := dial(t, f)
			owner := f.nodes["a:1"]
			f.change(func() {
				owner.down, f.nodes["b:1"].down = !overloaded, overloaded
				owner.leaderless, owner.refuse = true, func([]string) error { return status.ErrOverloaded }
			})
			time.AfterFunc(20*time.Second, func() { f.change(func() { owner.down, owner.refuse = false, nil }) })
			ctx, cancel := context.WithTimeout(forwarded(t.Context()), time.Minute)
			defer cancel()
			succeeds(c.Alloc(ctx, client.UID(inSection(0))))(t)
		})
	}
}

func TestMigratingKeyIsNoDownSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c, n := dial(t, f), f.nodes["a:1"]
		f.change(func() { n.deny, n.noGaps = true, true })
		time.AfterFunc(20*time.Second, func() { f.change(func() { n.deny = false }) })
		ctx, cancel := context.WithTimeout(forwarded(t.Context()), time.Minute)
		defer cancel()
		succeeds(c.Alloc(ctx, client.UID(1)))(t)
	})
}

func TestIdleClientStopsProbing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c, n := dial(t, f), f.nodes["a:1"]
		f.change(func() { n.deny, n.leaderless = true, true })
		c.Alloc(t.Context(), client.UID(1))
		var probes [2]int
		for i := range probes {
			time.Sleep(2 * time.Minute)
			f.change(func() { probes[i] = n.gapsAsked })
		}
		if probes[0] == 0 || probes[1] != probes[0] {
			t.Errorf("probes after two and four minutes: %v", probes)
		}
	})
}
