package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

var discardLog = client.WithLogger(slog.New(slog.DiscardHandler))

// repointed has two healthy clusters with the same addresses. As with a load balancer, an established
// connection stays with its cluster when its address is pointed at the other one.
type repointed struct {
	old, other *fakeCluster
	moved      sync.Map // has the addresses that lead to the other cluster
	silent     atomic.Bool
}

var threeSeeds = []string{"a:1", "b:1", "c:1"}

func newRepointed() *repointed {
	r := &repointed{old: newFake(threeSeeds...), other: newFake(threeSeeds...)}
	r.other.change(func() {
		r.other.ID = "id-2"
		r.other.Push()
	})
	return r
}

func (r *repointed) point(addrs ...string) {
	for _, addr := range addrs {
		r.moved.Store(addr, true)
	}
}

// replace stops the old cluster, and gives its addresses to the other one.
func (r *repointed) replace() {
	r.point(threeSeeds...)
	r.old.change(func() {
		for _, n := range r.old.nodes {
			n.down = true
		}
	})
}

func (r *repointed) at(addr string) *fakeCluster {
	if _, moved := r.moved.Load(addr); moved {
		return r.other
	}
	return r.old
}

func (r *repointed) Dial(addr string, cluster func() string) (frames.Conn, error) {
	return r.at(addr).Dial(addr, cluster)
}

func (r *repointed) client(t *testing.T, opts ...client.Option) *client.Client {
	identify := func(_ context.Context, addr string) string {
		if r.silent.Load() {
			return ""
		}
		return r.at(addr).ID
	}
	return dial(t, r.old, append(opts, client.WithTransport(r), client.WithIdentify(identify))...)
}

// work allocates from uid 0 once a second, and returns the last number.
func work(t *testing.T, c *client.Client, seconds int) (last int64) {
	t.Helper()
	for range seconds {
		r, err := c.Alloc(t.Context(), client.UID(0))
		testenv.Must(t, err)
		last = r.First
		time.Sleep(time.Second)
	}
	return last
}

// captureDefaultLog relies on slog's default handler, which writes through package log.
func captureDefaultLog(t *testing.T) *testenv.LogBuffer {
	lines, before := &testenv.LogBuffer{}, log.Writer()
	log.SetOutput(lines)
	t.Cleanup(func() { log.SetOutput(before) })
	return lines
}

// firstFailure reads a counter once a second, and returns the first error.
func firstFailure(t *testing.T, c *client.Client, seconds int) (err error) {
	for i := 0; i < seconds && err == nil; i++ {
		_, err = c.Current(t.Context(), client.UID(0))
		time.Sleep(time.Second)
	}
	return err
}

func TestClientFailsOnlyWhileMostSeedsNameAnotherCluster(t *testing.T) {
	for moved, want := range []error{nil, nil, client.ErrWrongCluster, client.ErrWrongCluster} {
		t.Run(fmt.Sprint(moved), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRepointed()
				c := r.client(t, discardLog)
				work(t, c, 1)
				r.point(threeSeeds[:moved]...)
				if err := firstFailure(t, c, 20); !errors.Is(err, want) || !errors.Is(c.Err(), want) {
					t.Errorf("got %v, want %v", err, want)
				}
				r.silent.Store(true)
				for range 10 {
					if err := firstFailure(t, c, 1); !errors.Is(err, want) {
						t.Fatalf("with silent seeds: got %v, want %v", err, want)
					}
				}
				r.silent.Store(false)
				r.moved.Clear()
				_ = firstFailure(t, c, 1) // starts the next vote
				if last := work(t, c, 1); last != 2 || c.Routes().ClusterID != "id-1" {
					t.Errorf("got number %d in %s", last, c.Routes().ClusterID)
				}
			})
		})
	}
}

func TestClientWithAClusterIDFailsAlthoughItsClusterStillAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRepointed()
		c := r.client(t, discardLog, client.WithClusterID("id-1"))
		work(t, c, 20)
		r.point(threeSeeds...)
		if err := firstFailure(t, c, 20); !errors.Is(err, client.ErrWrongCluster) {
			t.Errorf("got %v", err)
		}
	})
}

func TestClientOfANodeHoldsNoVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRepointed()
		foreign := client.WithIdentify(func(context.Context, string) string { return "id-2" })
		ctx := frames.WithWiring(t.Context(), frames.Wiring{Transport: r, InNode: true})
		c, err := client.Dial(ctx, threeSeeds, discardLog, foreign)
		testenv.Must(t, err)
		defer c.Close()
		testenv.Must(t, firstFailure(t, c, 20))
	})
}

func TestWaitingCallFailsOnceItsClusterHasBeenReplaced(t *testing.T) {
	for _, pin := range []string{"", "id-1"} {
		synctest.Test(t, func(t *testing.T) {
			r := newRepointed()
			c := r.client(t, discardLog, client.WithClusterID(pin), client.WithBudget(time.Hour))
			r.replace()
			began := time.Now()
			if _, err := c.Alloc(t.Context(), client.UID(0)); !errors.Is(err, client.ErrWrongCluster) || time.Since(began) > 3*time.Second {
				t.Errorf("with the ID %q: %v after %v", pin, err, time.Since(began))
			}
		})
	}
}

func TestClosedSetBindsAClientOnlyOnceItHasGivenAResult(t *testing.T) {
	key := client.UID(0)
	for name, c := range map[string]struct {
		pin  string
		use  func(*testing.T, *client.Client)
		want error
	}{
		"no result":  {use: func(*testing.T, *client.Client) {}},
		"a given ID": {pin: "id-1", use: func(*testing.T, *client.Client) {}, want: client.ErrWrongCluster},
		"a number":   {use: func(t *testing.T, c *client.Client) { work(t, c, 1) }, want: client.ErrWrongCluster},
		"a list of gaps": {want: client.ErrWrongCluster, use: func(t *testing.T, c *client.Client) {
			succeeds(c.Gaps(t.Context(), key))(t)
		}},
		"an advance": {want: client.ErrWrongCluster, use: func(t *testing.T, c *client.Client) {
			_, err := c.Advance(t.Context(), key, 5)
			testenv.Must(t, err)
		}},
		"a watched value": {want: client.ErrWrongCluster, use: func(t *testing.T, c *client.Client) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			_ = c.WatchKeys(ctx, []client.Key{key}, func(client.KeyNews) { cancel() })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRepointed()
				r.old.provisional = true
				cl := r.client(t, discardLog, client.WithClusterID(c.pin), client.WithBudget(time.Hour))
				c.use(t, cl)
				r.replace()
				if _, err := cl.Alloc(t.Context(), key); !errors.Is(err, c.want) {
					t.Fatalf("got %v, want %v", err, c.want)
				}
				if c.want != nil {
					return
				}
				r.moved.Clear()
				r.old.change(func() {
					for _, n := range r.old.nodes {
						n.down = false
					}
				})
				if err := firstFailure(t, cl, 20); !errors.Is(err, client.ErrWrongCluster) {
					t.Errorf("the client is not bound to the open cluster: %v", err)
				}
			})
		})
	}
}

func TestClientBesideAClosedSetTakesTheFirstOpenCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRepointed()
		r.old.provisional = true
		c := r.client(t, discardLog)
		time.Sleep(time.Minute)
		r.point("c:1")
		time.Sleep(2 * time.Second)
		if id := c.Routes().ClusterID; id != "id-2" {
			t.Errorf("the client uses %s", id)
		}
	})
}

// A client that finds a Set down asks for that Set's routes alone, and such a reply is never marked as provisional.
func TestRefusedCallsBindNoClientToAClosedSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRepointed()
		r.old.provisional = true
		for _, n := range r.old.nodes {
			n.fail = func(string) seqpb.Code { return seqpb.Code_CODE_NOT_READY }
			n.leaderless = true
		}
		c := r.client(t, discardLog, client.WithBudget(time.Minute))
		if _, err := c.Alloc(t.Context(), client.UID(0)); err == nil {
			t.Fatal("the closed Set has issued a number")
		}
		r.replace()
		time.Sleep(2 * time.Second)
		if work(t, c, 1); c.Routes().ClusterID != "id-2" {
			t.Errorf("the client uses %s", c.Routes().ClusterID)
		}
	})
}

func TestUnknownSpaceIsInvalidOnlyInAnOpenCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, key := newRepointed(), client.Name("chat", "room")
		r.old.provisional = true
		c := r.client(t, discardLog)
		expect := func(want error) {
			t.Helper()
			w := c.NewWatch()
			defer w.Close()
			_, alloc := c.Alloc(t.Context(), key)
			_, advance := c.Advance(t.Context(), key, 1)
			_, gaps := c.Gaps(t.Context(), key)
			_, route := c.Route(t.Context(), key)
			for i, err := range []error{alloc, advance, gaps, route, w.Add(key)} {
				if !errors.Is(err, want) {
					t.Errorf("call %d: got %v, want %v", i, err, want)
				}
			}
		}
		expect(client.ErrUnavailable)
		synctest.Wait()
		r.old.change(func() { r.old.provisional = false })
		time.Sleep(2 * time.Second)
		expect(client.ErrInvalidArgument)
	})
}

func TestRoutesOfAClosedSetAreNotCached(t *testing.T) {
	path := filepath.Join(t.TempDir(), "routes")
	synctest.Test(t, func(t *testing.T) {
		r := newRepointed()
		r.old.provisional = true
		c := r.client(t, discardLog, client.WithRouteCache(path))
		time.Sleep(time.Minute)
		testenv.Must(t, c.Close())
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the cache file: %v", err)
		}
	})
}

func TestClientWithCachedRoutesFollowsOnlyAMajorityOfItsSeeds(t *testing.T) {
	for moved, want := range map[int]string{1: "id-1", 2: "id-2"} {
		cache := client.WithRouteCache(filepath.Join(t.TempDir(), "routes"))
		synctest.Test(t, func(t *testing.T) {
			r := newRepointed()
			first := r.client(t, discardLog, cache)
			synctest.Wait()
			testenv.Must(t, first.Close())
			r.replace()
			r.moved.Clear()
			r.silent.Store(true)
			c := r.client(t, discardLog, cache)
			_, _ = c.Current(t.Context(), client.UID(0)) // It connects to each node of the stopped cluster.
			r.point(threeSeeds[:moved]...)
			r.silent.Store(false)
			_, _ = c.Current(t.Context(), client.UID(0))
			if time.Sleep(time.Minute); c.Routes().ClusterID != want {
				t.Errorf("with %d seeds moved, the client uses %s", moved, c.Routes().ClusterID)
			}
		})
	}
}

func TestLateNumberOfAClusterThatTheClientHasLeftIsNotDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, key, held := newRepointed(), client.UID(0), make(chan struct{})
		r.old.provisional = true
		r.old.nodes["a:1"].held = held
		c := r.client(t, discardLog)
		time.Sleep(990 * time.Millisecond) // The next poll of the seeds comes before the reply is late.
		late := make(chan int64)
		go func() {
			result, _ := c.Alloc(t.Context(), key)
			late <- result.First
		}()
		synctest.Wait()
		r.point(threeSeeds...)
		time.Sleep(20 * time.Millisecond)
		close(held)
		if first, next := <-late, work(t, c, 1); next <= first || c.Routes().ClusterID != "id-2" {
			t.Errorf("got %d, and then %d from %s", first, next, c.Routes().ClusterID)
		}
	})
}

func TestWatchBesideAClosedSetFindsItsSpaceInTheRealCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, key := newRepointed(), client.Name("conv", "room")
		r.old.provisional = true
		for _, n := range r.old.nodes {
			n.fail = func(string) seqpb.Code { return seqpb.Code_CODE_NOT_READY }
		}
		r.other.change(func() {
			r.other.Spaces[1].ID = 7
			r.other.Map = sets.Single(r.other.Set, r.other.Spaces)
			r.other.Counters["conv/room"] = 500
			r.other.Push()
		})
		c := r.client(t, discardLog)
		w := c.NewWatch()
		defer w.Close()
		testenv.Must(t, w.Add(key))
		time.Sleep(time.Second)
		r.replace()
		time.Sleep(time.Minute)
		if got, _ := drain(t, w); got[key] != 500 {
			t.Errorf("got %v from %s", got, c.Routes().ClusterID)
		}
	})
}

func TestWatchAloneNoticesAnotherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRepointed()
		c := r.client(t, discardLog)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := c.WatchKeys(ctx, []client.Key{client.UID(0)}, func(client.KeyNews) { r.point(threeSeeds...) })
		if !errors.Is(err, client.ErrWrongCluster) {
			t.Errorf("got %v", err)
		}
	})
}

func TestOtherClusterIsLoggedToTheDefaultLoggerUnlessTheClientHasOne(t *testing.T) {
	for _, hasLogger := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r, byDefault, own := newRepointed(), captureDefaultLog(t), &testenv.LogBuffer{}
			var opts []client.Option
			want, unwanted := byDefault, own
			if hasLogger {
				opts, want, unwanted = append(opts, client.WithLogger(slog.New(slog.NewTextHandler(own, nil)))), own, byDefault
			}
			c := r.client(t, opts...)
			if work(t, c, 60); byDefault.Count("\n") > 0 {
				t.Error("a healthy client has logged")
			}
			r.point(threeSeeds...)
			if _ = firstFailure(t, c, 60); want.Count("WARN") != 1 || want.Count("got=id-2") != 1 || unwanted.Count("\n") > 0 {
				t.Errorf("hasLogger %t: want one warning, in one logger:\n%s\n%s", hasLogger, want, unwanted)
			}
		})
	}
}

func TestFailingSeedChecksAreLoggedOnceForEachSeedAndOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, lines := newRepointed(), captureDefaultLog(t)
		c := r.client(t)
		for i, phase := range []struct {
			silent            bool
			seconds, warnings int
		}{{true, 25, 0}, {false, 20, 0}, {true, 200, 3}, {false, 20, 3}, {true, 60, 6}} {
			r.silent.Store(phase.silent)
			if work(t, c, phase.seconds); lines.Count("does not confirm") != phase.warnings {
				t.Fatalf("phase %d: want %d warnings in all:\n%s", i, phase.warnings, lines)
			}
		}
	})
}

func TestWatchReportsTheLowerValuesAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRepointed()
		r.old.change(func() { r.old.Counters["conv/busy"], r.old.Counters["conv/unused"] = 1000, 500 })
		c := r.client(t, discardLog)
		busy, unused, w := client.Name("conv", "busy"), client.Name("conv", "unused"), c.NewWatch()
		defer w.Close()
		expect := func(want map[client.Key]int64) {
			t.Helper()
			if got, _ := drain(t, w); !maps.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		testenv.Must(t, w.Add(busy, unused))
		expect(map[client.Key]int64{busy: 1000, unused: 500})
		r.old.change(func() {
			r.old.Counters["conv/busy"], r.old.Counters["conv/unused"], r.old.Restores.TimesMS = 7, 0, []int64{1}
			r.old.Version++
			r.old.Push()
		})
		time.Sleep(time.Second)
		expect(map[client.Key]int64{busy: 7, unused: 0})
		succeeds(c.Alloc(t.Context(), busy))(t)
		expect(map[client.Key]int64{busy: 8})
		w.Remove(unused)
		succeeds(c.Alloc(t.Context(), unused))(t)
		expect(map[client.Key]int64{})
	})
}
