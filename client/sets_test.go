package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/fake"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/sets"
)

// twoSets is a fake cluster of two Sets. s1 owns all names and the uids below 4096, and s2 owns the
// other uids. Neither Set knows the other's AllocSvrs, only the address of its store.
type twoSets map[string]*fakeCluster

func (s twoSets) Dial(addr string, cluster func() string) (frames.Conn, error) {
	for _, f := range s {
		if f.nodes[addr] != nil {
			return f.Dial(addr, cluster)
		}
	}
	return nil, context.DeadlineExceeded
}

const inS2 = 4096

func newTwoSets(t *testing.T) twoSets {
	spaces := terms.DefaultSpaces()
	m, err := sets.Assemble(2, map[string][]sets.Range{
		"s1": {{Space: 1, Last: inS2 - 1}, sets.Whole(spaces[1])},
		"s2": {{Space: 1, Lo: inS2, Last: terms.DefaultMaxUID}},
	}, spaces)
	if err != nil {
		t.Fatal(err)
	}
	s := twoSets{"s1": newFake("a:1"), "s2": newFake("b:1")}
	for name, f := range s {
		other := map[string]string{"s1": "s2", "s2": "s1"}[name]
		f.change(func() {
			f.Set, f.Map, f.Stores = name, m, []string{"store-" + name + ":1"}
			f.add("store-" + name + ":1").Session = 0
			f.Others = []*router.SetRoutes{{Name: other, Stores: []string{"store-" + other + ":1"}}}
			f.Push()
		})
	}
	return s
}

func TestClientDiscoversSecondSetsNodesThroughItsStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSets(t)
		c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		start := time.Now()
		if r, err := c.Alloc(t.Context(), client.UID(inS2)); err != nil || r.First != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		if took := time.Since(start); took > 10*time.Millisecond {
			t.Errorf("found after %v", took)
		}
		if got := len(s["s2"].nodes["store-s2:1"].fetches); got != 1 {
			t.Errorf("the store was asked %d times", got)
		}
	})
}

func TestClientAsksTheStoresWhenItsNodesAndSeedsAreGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSets(t)
		c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1))
		testenv.Must(t, err)
		defer c.Close()
		s["s1"].change(func() { s["s1"].nodes["a:1"].down, s["s1"].nodes["store-s1:1"].down = true, true })
		c.Alloc(t.Context(), client.UID(1))
		s["s2"].change(func() {
			if len(s["s2"].nodes["store-s2:1"].fetches) == 0 {
				t.Error("the other Set's store was not asked")
			}
		})
	})
}

func TestRoutesArePushedForEachFollowedSet(t *testing.T) {
	for name, follow := range map[string]func(context.Context, *client.Client){
		"unused": nil,
		"used":   func(ctx context.Context, c *client.Client) { c.Alloc(ctx, client.UID(inS2)) },
		"Watch":  func(ctx context.Context, c *client.Client) { go c.Watch(ctx, func(*client.Table) {}) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTwoSets(t)
				c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1))
				testenv.Must(t, err)
				defer c.Close()
				synctest.Wait() // The first subscription is at a:1.
				if follow != nil {
					follow(t.Context(), c)
				}
				second := s["s2"]
				expectPush := func(change func()) {
					t.Helper()
					time.Sleep(time.Second)
					second.change(func() { change(); second.Push() })
					time.Sleep(5 * time.Second)
					if got := c.Routes().Set("s2").Version; (got == second.Version) != (follow != nil) {
						t.Errorf("the client has version %d of s2, which is at %d", got, second.Version)
					}
				}
				expectPush(func() { second.assign(3, "") })
				// The only AllocSvr that the client knows is replaced.
				expectPush(func() {
					second.nodes["b:1"].down = true
					second.add("b:2")
					second.moveAll("b:2")
					second.remove("b:1")
				})
				expectPush(func() { second.assign(3, "") })
				second.change(func() {
					if n := second.nodes["store-s2:1"].watches; n > 0 {
						t.Errorf("%d subscriptions at the store", n)
					}
				})
			})
		})
	}
}

func TestTroubleInOneSetLeavesTheRoutesOfAnother(t *testing.T) {
	for name, trouble := range map[string]func(*fakeCluster){
		"NotOwner": func(f *fakeCluster) {
			f.Fails = func(*fake.Node, string, *seqpb.Failure) *seqpb.Failure {
				return &seqpb.Failure{Code: seqpb.Code_CODE_NOT_OWNER}
			}
		},
		"Conflict": func(f *fakeCluster) {
			f.Version++
			f.Sections[0].Epoch, f.Sections[0].Changed = 0, f.Version
			f.Push()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTwoSets(t)
				c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1))
				testenv.Must(t, err)
				defer c.Close()
				_, err = c.Alloc(t.Context(), client.UID(inS2))
				testenv.Must(t, err)
				healthy := c.Routes().Set("s1")
				go c.Watch(t.Context(), func(table *client.Table) {
					if got := table.Set("s1"); got.Version != healthy.Version {
						t.Errorf("the routes of s1 went from version %d to %d", healthy.Version, got.Version)
					}
				})
				for range 20 { // The client fetches routes from a random node.
					s["s2"].change(func() { s["s2"].assign(0, "b:1"); s["s2"].Push() })
					time.Sleep(time.Second)
					s["s2"].change(func() { trouble(s["s2"]) })
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					c.Alloc(ctx, client.UID(inS2))
					cancel()
					time.Sleep(time.Second)
				}
			})
		})
	}
}

// The client knows the nodes of neither s2 nor s3, so the keys of both fail at the same moment.
func TestWatchDiscoversAHealthySetAfterAKeyOfADeadOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const inS3 = 2 * inS2
		s, spaces := newTwoSets(t), terms.DefaultSpaces()
		m, err := sets.Assemble(3, map[string][]sets.Range{
			"s1": {{Space: 1, Last: inS2 - 1}, sets.Whole(spaces[1])},
			"s2": {{Space: 1, Lo: inS2, Last: inS3 - 1}},
			"s3": {{Space: 1, Lo: inS3, Last: terms.DefaultMaxUID}},
		}, spaces)
		testenv.Must(t, err)
		dead, healthy := client.UID(inS3), client.UID(inS2)
		for _, f := range s {
			f.change(func() {
				f.Map, f.Counters[healthy.String()] = m, 7
				f.Others = append(f.Others, &router.SetRoutes{Name: "s3", Stores: []string{"store-s3:1"}})
				f.Push()
			})
		}
		c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1))
		testenv.Must(t, err)
		defer c.Close()
		w := watchKeys(t, c, dead, healthy)
		time.Sleep(time.Second)
		w.want(healthy, 7)
		w.stop()
	})
}

func TestHungSetDoesNotDelayCallsToOtherSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSets(t)
		c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Alloc(t.Context(), client.UID(inS2)); err != nil {
			t.Fatal(err)
		}
		s["s2"].change(func() {
			for _, n := range s["s2"].nodes {
				n.stuck = make(chan struct{})
			}
		})
		for range 20 {
			go func() { _, _ = c.Alloc(t.Context(), client.UID(inS2)) }()
		}
		for range 100 {
			start := time.Now()
			if _, err := c.Alloc(t.Context(), client.UID(1)); err != nil || time.Since(start) != 0 {
				t.Fatalf("%v after %v", err, time.Since(start))
			}
			time.Sleep(10 * time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		rs, err := c.AllocMany(ctx, []client.Request{{Key: client.UID(1), N: 1}, {Key: client.UID(inS2), N: 1}})
		if err == nil || rs[0].Err != nil || rs[0].First == 0 || rs[1].Err == nil || time.Since(start) > time.Second {
			t.Errorf("%+v, %v after %v", rs, err, time.Since(start))
		}
	})
}

// The call's first keys belong to an unresponsive Set, and fill the client's in-flight limit for
// that Set. Only those keys may fail. The healthy Set's keys must be served immediately.
func TestMultiKeyCallServesHealthySetWhileAnotherSetHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSets(t)
		c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Alloc(t.Context(), client.UID(inS2)); err != nil {
			t.Fatal(err)
		}
		s["s2"].change(func() {
			for _, n := range s["s2"].nodes {
				n.stuck = make(chan struct{})
			}
		})
		const dead, healthy = 9000, 100
		var reqs []client.Request
		for i := range uint64(dead + healthy) {
			key := client.UID(inS2 + i)
			if i >= dead {
				key = client.UID(i - dead)
			}
			reqs = append(reqs, client.Request{Key: key, N: 1})
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		begun := time.Now()
		served := time.Duration(0)
		go func() {
			for served == 0 && ctx.Err() == nil {
				time.Sleep(time.Millisecond)
				s["s1"].change(func() {
					if s["s1"].Counters["uid/99"] == 1 {
						served = time.Since(begun)
					}
				})
			}
		}()
		rs, err := c.AllocMany(ctx, reqs)
		if took := time.Since(begun); err == nil || took > 2*time.Second {
			t.Fatalf("%v after %v", err, took)
		}
		if served == 0 || served > 10*time.Millisecond {
			t.Errorf("the other set's keys were served after %v", served)
		}
		sent := 0
		for i, r := range rs {
			switch {
			case i >= dead:
				if r.Err != nil || r.First != 1 {
					t.Fatalf("%+v", r)
				}
			case errors.Is(r.Err, client.ErrUnknownResult):
				sent++
			case !errors.Is(r.Err, client.ErrUnavailable) || !errors.Is(r.Err, context.DeadlineExceeded):
				t.Fatalf("key %d: %v", i, r.Err)
			}
		}
		if sent == 0 || sent > 4000 {
			t.Errorf("%d keys were sent to the Set that hangs", sent)
		}
		// A multi-key read must also return the healthy Set's keys.
		keys := make([]client.Key, len(reqs))
		for i := range reqs {
			keys[i] = reqs[i].Key
		}
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		readings, err := c.CurrentMany(ctx, keys)
		if err == nil || readings[0].Err == nil || readings[dead].Err != nil || readings[dead+99].Current != 1 {
			t.Errorf("%v: %+v, %+v", err, readings[0], readings[dead+99])
		}
	})
}

// The call has more keys than may be in flight to one Set. The rest must be sent as earlier ones
// complete.
func TestLargeCallAcrossTwoSetsCompletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSets(t)
		c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1), client.WithMaxBatch(10))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Current(t.Context(), client.UID(inS2)); err != nil {
			t.Fatal(err)
		}
		s["s2"].change(func() { s["s2"].nodes["b:1"].latency = 5 * time.Millisecond })
		var reqs []client.Request
		for i := range uint64(1000) {
			reqs = append(reqs, client.Request{Key: client.UID(inS2 + i%100), N: 1}, client.Request{Key: client.UID(i % 100), N: 1})
		}
		type number struct {
			key client.Key
			n   int64
		}
		given := map[number]bool{}
		for range 3 {
			rs, err := c.AllocMany(t.Context(), reqs)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range rs {
				if n := (number{r.Key, r.First}); given[n] {
					t.Fatalf("%v was given twice", n)
				} else {
					given[n] = true
				}
			}
		}
	})
}

// Only the Set that owns a key stores its gaps. The client must ask that Set, even if the key is
// assigned to no node.
func TestGapQueryIsSentToSetThatOwnsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTwoSets(t)
		for name, f := range s {
			f.change(func() {
				for _, n := range f.nodes {
					if n.Session == 0 || name == "s1" {
						n.noGaps = true
					}
				}
				f.Gaps[fmt.Sprintf("uid/%d", inS2)] = []*seqpb.Gap{{From: 3, To: 9}}
			})
		}
		s["s2"].change(func() {
			s["s2"].assign(0, "")
			s["s2"].Push()
		})
		c, err := client.Dial(t.Context(), []string{"a:1"}, client.WithTransport(s), client.WithSeed(1))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		begun := time.Now()
		g, err := c.Gaps(t.Context(), client.UID(inS2))
		if err != nil || len(g) != 1 || g[0].To != 9 || time.Since(begun) > 100*time.Millisecond {
			t.Errorf("%v, %v after %v", g, err, time.Since(begun))
		}
		if n := s["s1"].nodes["a:1"].gapsAsked; n != 0 {
			t.Errorf("a node of another set was asked %d times", n)
		}
	})
}
