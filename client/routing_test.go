package client_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestRedirectToOwnerIsFollowedWithoutBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		f.Quiet = true
		c := dial(t, f)
		if _, err := c.Alloc(t.Context(), client.UID(0)); err != nil {
			t.Fatal(err)
		}
		f.change(func() { f.assign(0, "b:1") })
		start := time.Now()
		r, err := c.Alloc(t.Context(), client.UID(0))
		if err != nil || r.First != 2 {
			t.Fatalf("%+v, %v", r, err)
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("the redirect waited for %v", took)
		}
		if a, b := f.nodes["a:1"].rpcs(), f.nodes["b:1"].rpcs(); a != 2 || b != 1 {
			t.Errorf("%d and %d RPCs, want 2 and 1", a, b)
		}
	})
}

func TestRedirectUpdatesRouteTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f)
		f.change(func() { f.moveAll("b:1") })
		for range 5 {
			if _, err := c.Alloc(t.Context(), client.UID(0)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := c.Alloc(t.Context(), client.UID(2*256)); err != nil {
			t.Fatal(err)
		}
		if a := f.nodes["a:1"].rpcs(); a != 1 {
			t.Errorf("%d RPCs to the old owner, want 1: its answer says where all sections went", a)
		}
	})
}

func TestClientBacksOffAfterThreeRedirects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		f.Quiet = true
		c := dial(t, f, client.WithBudget(time.Second))
		f.change(func() {
			a, b := "a:1", "b:1"
			f.nodes["a:1"].deny, f.nodes["b:1"].deny = true, true
			f.nodes["a:1"].hint, f.nodes["b:1"].hint = &b, &a
		})
		start := time.Now()
		done := make(chan error, 1)
		go func() {
			_, err := c.Alloc(t.Context(), client.UID(0))
			done <- err
		}()
		synctest.Wait()
		if time.Since(start) != 0 {
			t.Fatal("time passed")
		}
		if n := f.nodes["a:1"].rpcs() + f.nodes["b:1"].rpcs(); n != 4 {
			t.Errorf("%d RPCs before the first back-off, want 4", n)
		}
		err := <-done
		if !errors.Is(err, client.ErrNotOwner) {
			t.Fatalf("got %v", err)
		}
		if took := time.Since(start); took > time.Second {
			t.Errorf("took %v, over the budget", took)
		}
		if n := f.nodes["a:1"].rpcs() + f.nodes["b:1"].rpcs(); n > 100 {
			t.Errorf("%d RPCs in a second", n)
		}
	})
}

func TestClientLearnsOfFailoverFromPushedRouteUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f)
		f.change(func() {
			f.nodes["a:1"].down = true
			for i := range f.Sections {
				if f.Sections[i].Owner == f.nodes["a:1"].Session {
					f.assign(terms.Section(i), "")
				}
			}
			f.Push()
		})
		start := time.Now()
		go func() { // simulate lease expiry and reassignment of the sections
			time.Sleep(2 * time.Second)
			f.change(func() {
				f.moveAll("b:1")
				f.remove("a:1")
				f.Push()
			})
		}()
		if _, err := c.Alloc(t.Context(), client.UID(0)); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > 2*time.Second+50*time.Millisecond {
			t.Errorf("noticed after %v", took)
		}
	})
}

func TestNoCallFailsWhileNodesAreDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1", "c:1")
		for _, n := range f.nodes {
			n.latency = time.Millisecond
		}
		c := dial(t, f)
		stop := make(chan struct{})
		type tally struct {
			n     int
			worst time.Duration
			err   error
		}
		tallies := make(chan tally)
		for caller := range 20 {
			go func() {
				var done tally
				last := int64(0)
				for {
					select {
					case <-stop:
						tallies <- done
						return
					default:
					}
					start := time.Now()
					r, err := c.Alloc(t.Context(), client.UID(uint64(caller)*256))
					if err != nil {
						done.err = err
					} else if r.First <= last {
						done.err = errors.New("not increasing")
					}
					last = r.First
					done.worst = max(done.worst, time.Since(start))
					done.n++
				}
			}()
		}
		// Each node in turn drains its sections one by one, leaves the cluster, and rejoins.
		for _, addr := range []string{"a:1", "b:1", "c:1"} {
			time.Sleep(20 * time.Millisecond)
			other := map[string]string{"a:1": "b:1", "b:1": "c:1", "c:1": "a:1"}[addr]
			for s := range f.Sections {
				f.change(func() {
					if f.Sections[s].Owner == f.nodes[addr].Session {
						f.assign(terms.Section(s), other)
						f.Push()
					}
				})
				time.Sleep(time.Millisecond)
			}
			f.change(func() { f.remove(addr); f.Push() })
			time.Sleep(200 * time.Millisecond) // the removed node keeps answering for a while
			f.change(func() { f.nodes[addr].down = true })
			time.Sleep(100 * time.Millisecond)
			f.change(func() {
				f.nodes[addr].down = false
				f.Sessions++
				f.Version++
				f.nodes[addr].Session = f.Sessions
				f.Push()
			})
		}
		close(stop)
		for range 20 {
			done := <-tallies
			if done.err != nil {
				t.Error(done.err)
			}
			if done.n < 100 || done.worst > 10*time.Millisecond {
				t.Errorf("%d calls, the worst %v", done.n, done.worst)
			}
		}
	})
}

// routeChangeDelay is the maximum time for a client to learn of a route change, even if the node
// that pushes route updates has died silently.
const routeChangeDelay = 200 * time.Millisecond

func TestQueuedCallsAreReroutedWhenSectionMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		stuck := make(chan struct{})
		f.nodes["a:1"].stuck = stuck
		c := dialOne(t, f, "b:1")
		defer close(stuck)
		results := make(chan error, 10)
		for range 10 {
			go func() {
				_, err := c.Alloc(t.Context(), client.UID(0))
				results <- err
			}()
			time.Sleep(late)
		}
		// Two batches hang on the dead node. The other calls are still queued.
		start := time.Now()
		f.change(func() { f.moveAll("b:1"); f.remove("a:1"); f.Push() })
		for range 8 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(start); took > routeChangeDelay {
			t.Errorf("took %v", took)
		}
		for range 2 {
			if err := <-results; !errors.Is(err, client.ErrUnknownResult) {
				t.Errorf("a call that hung: %v", err)
			}
		}
		if took := time.Since(start); took > routeChangeDelay+500*time.Millisecond {
			t.Errorf("the calls that hung ended after %v", took)
		}
	})
}

func TestClientFindsNewOwnerQuicklyWhicheverServerItTriesFirst(t *testing.T) {
	for seed := range uint64(8) {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1", "b:1")
			c := dial(t, f, client.WithSeed(seed))
			synctest.Wait()
			stuck := make(chan struct{})
			defer close(stuck)
			f.change(func() {
				f.nodes["a:1"].stuck, f.nodes["a:1"].silent = stuck, true
				f.nodes["b:1"].silent = true
				f.moveAll("b:1")
				f.remove("a:1")
				f.Push()
			})
			start := time.Now()
			if _, err := c.Current(t.Context(), client.UID(0)); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(start); took > routeChangeDelay {
				t.Errorf("seed %d: after %v", seed, took)
			}
		})
	}
}

func TestClientKeepsWaitingForSlowNodeThatRegainsKeyOwnership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dialOne(t, f, "b:1")
		synctest.Wait()
		stuck := f.block("a:1")
		time.AfterFunc(100*time.Millisecond, func() { f.change(func() { f.assign(0, "b:1"); f.Push() }) })
		time.AfterFunc(400*time.Millisecond, func() { f.change(func() { f.assign(0, "a:1"); f.Push() }) })
		time.AfterFunc(3*time.Second, func() { close(stuck) })
		if r, err := c.Alloc(t.Context(), client.UID(0)); err != nil || r.First != 1 {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

func TestReadOnDeadNodeIsRetriedOnNewOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dialOne(t, f, "b:1")
		stuck := make(chan struct{})
		defer close(stuck)
		f.change(func() { f.nodes["a:1"].stuck = stuck; f.Counters["uid/0"] = 5 })
		got := make(chan int64)
		go func() {
			n, err := c.Current(t.Context(), client.UID(0))
			if err != nil {
				t.Error(err)
			}
			got <- n
		}()
		synctest.Wait()
		start := time.Now()
		f.change(func() { f.moveAll("b:1"); f.Push() })
		if n := <-got; n != 5 || time.Since(start) > routeChangeDelay {
			t.Errorf("current %d after %v", n, time.Since(start))
		}
	})
}

func TestAllocWaitsForOldOwnersReplyWhenKeyChangesOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		f.Forgetful = true
		held := make(chan struct{})
		f.nodes["a:1"].held = held
		c := dialOne(t, f, "b:1")
		synctest.Wait()
		got := make(chan client.Result)
		go func() {
			r, err := c.Alloc(t.Context(), client.UID(0), client.WithRequestID([16]byte{1}))
			if err != nil {
				t.Error(err)
			}
			got <- r
		}()
		synctest.Wait() // the number is issued, but its reply is delayed
		f.change(func() { f.moveAll("b:1"); f.Push() })
		time.Sleep(100 * time.Millisecond)
		close(held)
		if r := <-got; r.First != 1 || f.Counters["uid/0"] != 1 {
			t.Errorf("got %d, with %d issued: the others went to nobody", r.First, f.Counters["uid/0"])
		}
	})
}

func TestAllocWithRequestIDOnDeadNodeIsRetriedOnNewOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dialOne(t, f, "b:1")
		synctest.Wait()
		stuck := f.block("a:1")
		defer close(stuck)
		time.AfterFunc(100*time.Millisecond, func() { f.change(func() { f.moveAll("b:1"); f.Push() }) })
		start := time.Now()
		r, err := c.Alloc(t.Context(), client.UID(0), client.WithRequestID([16]byte{1}))
		if took := time.Since(start); err != nil || r.First != 1 || took > time.Second {
			t.Errorf("%+v, %v after %v", r, err, took)
		}
	})
}

func TestConnectionsToRemovedNodesAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dialOne(t, f, "b:1")
		if _, err := c.Alloc(t.Context(), client.UID(0)); err != nil {
			t.Fatal(err)
		}
		open := func(addr string) (n int) { f.change(func() { n = f.nodes[addr].open }); return n }
		if open("a:1") != 1 {
			t.Fatalf("%d connections", open("a:1"))
		}
		f.change(func() { f.moveAll("b:1"); f.remove("a:1"); f.Push() })
		synctest.Wait()
		if open("a:1") != 0 || open("b:1") != 1 {
			t.Fatalf("%d and %d connections, want 0 and 1", open("a:1"), open("b:1"))
		}
		if r, err := c.Alloc(t.Context(), client.UID(0)); err != nil || r.First != 2 {
			t.Fatalf("%+v, %v", r, err)
		}
	})
}

func TestAllocFailsWithUnavailableWhenOwnerIsUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dialOne(t, f, "b:1")
		f.change(func() { f.nodes["a:1"].down = true })
		start := time.Now()
		_, err := c.Alloc(t.Context(), client.UID(0))
		var e *client.Error
		if !errors.As(err, &e) || e.Kind != client.KindUnavailable || e.Owner != "a:1" || !errors.Is(err, errDeadline) {
			t.Fatalf("got %v", err)
		}
		if took := time.Since(start); took > client.DefaultBudget || took < client.DefaultBudget-300*time.Millisecond {
			t.Errorf("gave up after %v", took)
		}
	})
}
