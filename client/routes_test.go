package client_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/router"
)

func TestRouteRefreshesAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c := dial(t, f, client.WithBudget(3*time.Second))
		f.change(func() {
			f.assign(0, "")
			f.nodes["a:1"].fetches = nil
		})
		errs := make(chan error, 50)
		for range 50 {
			go func() {
				_, err := c.Alloc(t.Context(), client.UID(0))
				errs <- err
			}()
		}
		for range 50 {
			if err := <-errs; err == nil {
				t.Error("a number without an owner")
			}
		}
		var fetches []time.Time
		f.change(func() { fetches = slices.Clone(f.nodes["a:1"].fetches) })
		if len(fetches) < 3 {
			t.Errorf("only %d refreshes while nobody owned the section", len(fetches))
		}
		for i := 1; i < len(fetches); i++ {
			if d := fetches[i].Sub(fetches[i-1]); d < 200*time.Millisecond {
				t.Fatalf("refreshes %v apart", d)
			}
		}
	})
}

func TestRouteSubscriptionFailsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f)
		synctest.Wait()
		watched := func() string {
			for addr, n := range f.nodes {
				if n.watches > 0 {
					return addr
				}
			}
			return ""
		}()
		other := map[string]string{"a:1": "b:1", "b:1": "a:1"}[watched]
		f.change(func() { f.nodes[watched].down = true; f.moveAll(other); f.remove(watched); f.Push() })
		time.Sleep(5 * time.Second)
		f.change(func() {
			if f.nodes[other].watches == 0 {
				t.Errorf("nobody watches %s", other)
			}
			f.assign(3, "")
			f.Push()
		})
		synctest.Wait()
		if v := c.Routes().Sets[0].Version; v != f.Version {
			t.Errorf("routes of version %d, want %d", v, f.Version)
		}
	})
}

func TestRouteSubscriptionFailsOverWhenUnresponsiveNodeIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f)
		synctest.Wait()
		watched, other := "a:1", "b:1"
		if f.nodes[other].watches > 0 {
			watched, other = other, watched
		}
		// The node that pushes route updates goes silent. The client learns of its removal only
		// from another node's reply.
		f.change(func() { f.nodes[watched].silent = true; f.moveAll(other); f.remove(watched); f.Push() })
		uid := inSection(0)
		if f.nodes[other].Session == 2 {
			uid = inSection(1)
		}
		if _, err := c.Alloc(t.Context(), client.UID(uid)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
		f.change(func() {
			if f.nodes[other].watches == 0 {
				t.Error("the subscription was not taken up with the other node")
			}
		})
	})
}

func TestClientSubscribesElsewhereWhenServerSendsNoRouteTable(t *testing.T) {
	for hung, other := range map[string]string{"a:1": "b:1", "b:1": "a:1"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1", "b:1")
			stuck := make(chan struct{})
			defer close(stuck)
			f.nodes[hung].stuck = stuck
			dialOne(t, f, other)
			time.Sleep(2 * time.Second)
			f.change(func() {
				if f.nodes[other].watches != 1 {
					t.Errorf("%d subscriptions at %s while %s hangs", f.nodes[other].watches, other, hung)
				}
			})
		})
	}
}

func TestWatchDeliversEachNewRouteTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c := dial(t, f)
		synctest.Wait()
		var seen []uint64
		done := make(chan error)
		go func() {
			done <- c.Watch(t.Context(), func(table *client.Table) { seen = append(seen, table.Sets[0].Version) })
		}()
		var want []uint64
		for range 3 {
			synctest.Wait()
			want = append(want, f.Version)
			f.change(func() { f.assign(0, "a:1"); f.Push() })
		}
		synctest.Wait()
		want = append(want, f.Version)
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-done; !errors.Is(err, client.ErrClosed) {
			t.Errorf("ended with %v", err)
		}
		if !slices.Equal(seen, want) {
			t.Errorf("saw %v, want %v", seen, want)
		}
	})
}

func TestClientAcceptsOlderRouteTableAfterRepeatedNotOwnerErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		nowhere := ""
		f.nodes["a:1"].hint = &nowhere
		c := dial(t, f)
		f.change(func() {
			f.Version = 3
			for i := range f.Sections {
				f.Sections[i] = router.Section{Owner: f.nodes["b:1"].Session, Epoch: 1, Changed: 3}
			}
			f.Push()
		})
		start := time.Now()
		if _, err := c.Alloc(t.Context(), client.UID(0)); err != nil {
			t.Fatalf("%v after %v", err, time.Since(start))
		}
		if v := c.Routes().Sets[0].Version; v != 3 {
			t.Errorf("routes of version %d, want 3", v)
		}
	})
}

func TestDialUsesRouteCacheWhenServersAreUnreachable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "routes")
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f, client.WithRouteCache(path))
		synctest.Wait()
		f.change(func() { f.assign(0, "b:1"); f.Push() })
		synctest.Wait()
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		saved, err := router.Load(path)
		if err != nil || saved.Sets[0].Version != f.Version {
			t.Fatalf("saved %+v, %v", saved, err)
		}
		// The address given to Dial is dead, but the route cache names the section's owner.
		c, err = client.Dial(t.Context(), []string{"gone:1"}, client.WithTransport(f), client.WithRouteCache(path), client.WithSeed(1))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Alloc(t.Context(), client.UID(0)); err != nil {
			t.Fatal(err)
		}
	})
}

func TestCorruptRouteCacheIsReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "routes")
	if err := os.WriteFile(path, []byte("seqroute and then garbage, garbage, garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c := dial(t, f, client.WithRouteCache(path))
		if _, err := c.Alloc(t.Context(), client.UID(0)); err != nil {
			t.Fatal(err)
		}
	})
	if _, err := router.Load(path); err != nil {
		t.Fatalf("not replaced: %v", err)
	}
}

func TestDialRejectsClusterWithDifferentName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		start := time.Now()
		_, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(f), client.WithCluster("prod"), client.WithBudget(time.Second))
		if !errors.Is(err, client.ErrUnavailable) || !errors.Is(err, errDeadline) {
			t.Fatalf("got %v", err)
		}
		if took := time.Since(start); took != time.Second {
			t.Errorf("gave up after %v", took)
		}
		if f.nodes["a:1"].open != 0 {
			t.Error("a connection is left open")
		}
	})
}

func TestDialWaitsForAServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.nodes["a:1"].down = true
		go func() {
			time.Sleep(3 * time.Second)
			f.change(func() { f.nodes["a:1"].down = false })
		}()
		c := dial(t, f)
		if _, err := c.Alloc(t.Context(), client.UID(0)); err != nil {
			t.Fatal(err)
		}
	})
	for _, servers := range [][]string{nil, {"no-port"}} {
		if _, err := client.Dial(t.Context(), servers); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("%v: %v", servers, err)
		}
	}
}

func TestRouteLookupReturnsNodeThatOwnsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f, client.WithBudget(time.Second))
		r, err := c.Route(t.Context(), client.UID(inSection(3)))
		want := client.Route{Set: "s1", Section: 3, Epoch: 1, Owner: "node-b:1", Addr: "b:1", Version: f.Version}
		if err != nil || r != want {
			t.Fatalf("got %+v, %v, want %+v", r, err, want)
		}
		synctest.Wait()
		f.change(func() { f.assign(3, ""); f.Push() })
		synctest.Wait()
		go func() {
			time.Sleep(500 * time.Millisecond)
			f.change(func() { f.assign(3, "a:1"); f.Push() })
		}()
		if r, err := c.Route(t.Context(), client.UID(inSection(3))); err != nil || r.Owner != "node-a:1" || r.Epoch != 2 {
			t.Fatalf("after a gap: %+v, %v", r, err)
		}
		f.change(func() { f.assign(3, ""); f.Push() })
		synctest.Wait()
		if r, err := c.Route(t.Context(), client.UID(inSection(3))); err != nil || r.Owner != "" || r.Section != 3 {
			t.Fatalf("without an owner: %+v, %v", r, err)
		}
	})
}
