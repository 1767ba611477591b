package cluster

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

var withChat = append(terms.DefaultSpaces(), terms.Space{ID: 3, Name: "chat", Kind: terms.KindName, Exact: true})

func names(space, prefix string, n int) (keys []client.Key) {
	for i := range n {
		keys = append(keys, client.Name(space, fmt.Sprint(prefix, i)))
	}
	return keys
}

// gateway collects the updates of a watch.
type gateway struct {
	*client.KeyWatch
	t                  *testing.T
	values             map[client.Key]int64
	unwatched, refused map[client.Key]error
}

func newGateway(t *testing.T, cl *client.Client, keys ...client.Key) *gateway {
	g := &gateway{KeyWatch: cl.NewWatch(), t: t, values: map[client.Key]int64{}, unwatched: map[client.Key]error{}, refused: map[client.Key]error{}}
	t.Cleanup(g.Close)
	must(t, g.Add(keys...))
	return g
}

func (g *gateway) until(what string, done func() bool) {
	g.t.Helper()
	for ctx := within(g.t, time.Minute); !done(); {
		n, err := g.Next(ctx)
		if err != nil {
			g.t.Fatalf("%s: %v, with %d values, %d unwatched and %d refused keys", what, err, len(g.values), len(g.unwatched), len(g.refused))
		}
		for _, r := range n.Readings {
			g.values[r.Key] = r.Current
		}
		for _, f := range n.Unwatched {
			g.unwatched[f.Key] = f.Err
		}
		for _, f := range n.Refused {
			g.refused[f.Key] = f.Err
		}
	}
}

// gauge adds up a metric of the AllocSvrs.
func gauge(t *testing.T, c *Cluster, name string) (sum float64) {
	for _, m := range c.allocs {
		registry := prometheus.NewRegistry()
		registry.MustRegister(m.node.Collector())
		families, err := registry.Gather()
		must(t, err)
		for _, f := range families {
			if f.GetName() == "seqsvr_alloc_"+name {
				sum += f.Metric[0].GetGauge().GetValue()
			}
		}
	}
	return sum
}

func awaitGauge(t *testing.T, c *Cluster, name string, want int) {
	t.Helper()
	testenv.EventuallySucceeds(t, waitTimeout, func() error {
		if got := gauge(t, c, name); got != float64(want) {
			return fmt.Errorf("%s is %v, want %d", name, got, want)
		}
		return nil
	})
}

func TestWatchesOfAClientShareOneStreamToEachNodeOfTwoSets(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Sets: 2, Stores: 1, Allocs: 1, Spaces: withChat, LeaseTTL: time.Minute})
	cl, keys := dial(t, c), names("chat", "room", 3000)
	var gateways []*gateway
	for i := 0; i < len(keys); i += 2 {
		gateways = append(gateways, newGateway(t, cl, keys[i:i+2]...))
	}
	round := func(n int64) {
		t.Helper()
		var requests []client.Request
		for _, k := range keys {
			requests = append(requests, client.Request{Key: k, N: 1})
		}
		_, err := cl.AllocMany(within(t, time.Minute), requests)
		must(t, err)
		for i, g := range gateways {
			g.until("the change", func() bool { return g.values[keys[2*i]] == n && g.values[keys[2*i+1]] == n })
		}
	}
	round(1)
	awaitGauge(t, c, "watch_streams", 1)

	admin := usersOf(t, c.Endpoints().RPC).conn
	half := []*seqpb.Range{{Space: 3, Lo: 0, Last: 1 << 63}}
	rep, err := admin.SetMove(within(t, time.Minute), &seqpb.SetMoveRequest{From: "s1", To: "s2", Ranges: half})
	if err != nil || rep.Refusal != nil {
		t.Fatalf("move: %v, %v", rep.GetRefusal(), err)
	}
	awaitGauge(t, c, "watch_streams", 2)
	round(2)
	awaitGauge(t, c, "watched_keys", len(keys))

	for _, g := range gateways[1:] {
		g.Close()
	}
	awaitGauge(t, c, "watched_keys", 2)
	gateways[0].Remove(keys...)
	awaitGauge(t, c, "watch_streams", 0)
}

func TestWatchOfAnExactSpaceContinuesAtANewLeader(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Allocs: 1, Spaces: withChat, LeaseTTL: 20 * time.Second})
	cl, key := dial(t, c), client.Name("chat", "room")
	g := newGateway(t, cl, key)
	g.until("the first value", func() bool { return len(g.values) == 1 })
	for i, addr := range c.StoreAddrs() {
		if addr == c.Alloc(0).Leader() {
			c.Store(i).Kill()
			break
		}
	}
	_, err := cl.Alloc(within(t, time.Minute), key)
	must(t, err)
	g.until("the change", func() bool { return g.values[key] == 1 })
}

// withUsers starts one node that watches up to 100 keys, and returns its clients' tokens.
func withUsers(t *testing.T, list ...*seqpb.User) (*Cluster, *users, map[string]string) {
	c := start(t, Options{
		Stores: 1, Allocs: 1, HTTP: "127.0.0.1:0", LeaseTTL: 6 * time.Second,
		Alloc: func(cfg *node.AllocConfig) { cfg.MaxWatchedKeys = 100 },
	})
	u, tokens := usersOf(t, c.Endpoints().RPC), map[string]string{}
	u.token = u.add(&seqpb.User{Name: "boss", Role: "admin"})
	for _, user := range list {
		tokens[user.Name] = u.add(user)
	}
	return c, u, tokens
}

func dialAs(t *testing.T, c *Cluster, token string) *client.Client {
	cl, err := client.Dial(within(t, time.Minute), c.Addrs(), client.WithToken(token), client.WithBudget(200*time.Millisecond))
	must(t, err)
	t.Cleanup(func() { cl.Close() })
	return cl
}

func TestForbiddenKeysLeaveASharedStreamAlone(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, u, tokens := withUsers(t, &seqpb.User{Name: "im", Role: "read", Space: "conv", Prefix: "im:"})
	cl := dialAs(t, c, tokens["im"])
	mine, other, late := client.Name("conv", "im:a"), client.Name("conv", "mail:a"), client.Name("conv", "mail:b")
	g := newGateway(t, cl, mine, other)
	g.until("both answers", func() bool { return len(g.values) == 1 && len(g.refused) == 1 })
	if err := cl.WatchKeys(within(t, time.Minute), []client.Key{late}, nil); !errors.Is(err, client.ErrUnauthorized) || !errors.Is(g.refused[other], client.ErrUnauthorized) {
		t.Errorf("the forbidden keys got %v and %v", g.refused, err)
	}
	_, err := dialAs(t, c, u.token).Alloc(within(t, time.Minute), mine)
	must(t, err)
	g.until("the change", func() bool { return g.values[mine] == 1 })
	u.remove("im")
	g.until("the end of the permission", func() bool { return errors.Is(g.refused[mine], client.ErrUnauthorized) })
	awaitGauge(t, c, "watch_streams", 0)
}

func TestUserWhoseRestrictionNarrowsLosesOnlyTheForbiddenKeys(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, _, tokens := withUsers(t, &seqpb.User{Name: "im", Role: "allocate"})
	cl := dialAs(t, c, tokens["im"])
	kept, lost := client.Name("conv", "im:a"), client.Name("conv", "in:a")
	g := newGateway(t, cl, kept, lost)
	g.until("first values", func() bool { return len(g.values) == 2 })
	list := c.Alloc(0).Guard().Users()
	list.List = append([]access.User(nil), list.List...)
	for i := range list.List {
		if list.List[i].Name == "im" {
			list.List[i].Space, list.List[i].Prefix = "conv", "im:"
		}
	}
	c.Alloc(0).Guard().Replace(list)
	_, err := cl.Alloc(within(t, time.Minute), kept)
	must(t, err)
	g.until("the refusal and the change", func() bool { return g.refused[lost] != nil && g.values[kept] == 1 })
	if len(g.refused) != 1 {
		t.Errorf("refused %v", g.refused)
	}
}

func TestWatchesFitTheLowestLimitsOnRequests(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Stores: 1, Allocs: 1, Alloc: func(a *node.AllocConfig) { a.MaxBatchKeys, a.MaxMessageBytes = 100, 64<<10 }})
	keys := names("conv", strings.Repeat("long", 30), 3000)
	g := newGateway(t, dial(t, c), keys...)
	g.until("all first values", func() bool { return len(g.values)+len(g.unwatched)+len(g.refused) >= len(keys) })
	if len(g.values) != len(keys) {
		t.Errorf("%d keys have a value, %d are unwatched and %d refused", len(g.values), len(g.unwatched), len(g.refused))
	}
}

func TestOneUserCannotTakeAllWatchedKeys(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for protocol, leak := range map[string]func(*testing.T, *Cluster, string){
		"frames": func(t *testing.T, c *Cluster, token string) {
			g := newGateway(t, dialAs(t, c, token), names("conv", "leak", 150)...)
			g.until("the limit", func() bool { return len(g.values) == 96 && len(g.unwatched) == 54 })
		},
		"http": func(t *testing.T, c *Cluster, token string) {
			url := "http://" + c.Endpoints().HTTP + "/v1/watch?space=conv"
			for i := range 150 {
				url += fmt.Sprint("&key=leak", i)
			}
			q, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
			must(t, err)
			q.Header.Set("Authorization", "Bearer "+token)
			resp, err := http.DefaultClient.Do(q) //nolint:bodyclose // closed by the cleanup
			must(t, err)
			t.Cleanup(func() { resp.Body.Close() })
		},
	} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			c, u, tokens := withUsers(t, &seqpb.User{Name: "staging", Role: "read"}, &seqpb.User{Name: "live", Role: "read"})
			leak(t, c, tokens["staging"])
			awaitGauge(t, c, "watched_keys", 96)
			g := newGateway(t, dialAs(t, c, tokens["live"]), names("conv", "room", 2)...)
			g.until("production's values", func() bool { return len(g.values) == 2 })
			testenv.Eventually(t, waitTimeout, "the status names the user", func() bool {
				st, err := u.conn.Status(access.WithToken(within(t, waitTimeout), u.token), &seqpb.StatusRequest{})
				return err == nil && strings.Contains(st.Sets[0].Allocs[0].Report.GetWatchLimits(), "user staging holds 96 of 100 keys")
			})
		})
	}
}

func TestKeysOfAnExactSpaceSpreadToNodesThatHaveRoom(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Stores: 1, Allocs: 3, Spaces: withChat, LeaseTTL: time.Minute, Alloc: func(cfg *node.AllocConfig) { cfg.MaxWatchedKeys = 100 }})
	g := newGateway(t, dial(t, c), names("chat", "room", 290)...)
	g.until("all values", func() bool { return len(g.values) == 290 })
}
