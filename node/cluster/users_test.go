package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type users struct {
	t     *testing.T
	conn  *rpc.AdminConn
	token string
	// unconfirmed collects the nodes and Sets that have not confirmed a change.
	unconfirmed []string
}

func usersOf(t *testing.T, addr string) *users {
	t.Helper()
	conn, err := rpc.Dialer{}.Admin(addr)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return &users{t: t, conn: conn}
}

func (u *users) add(user *seqpb.User) string {
	u.t.Helper()
	token := ""
	if user.Name != access.Anonymous {
		token = access.NewToken()
		hash := access.HashToken(token)
		user.TokenHash = hash[:]
	}
	rep, err := u.conn.UserAdd(access.WithToken(within(u.t, 10*time.Second), u.token), &seqpb.UserAddRequest{User: user})
	if err != nil || rep.Refusal != nil {
		u.t.Fatalf("add %s: %v, %v", user.Name, rep.GetRefusal(), err)
	}
	u.unconfirmed = append(u.unconfirmed, rep.Unconfirmed...)
	return token
}

func (u *users) remove(name string) {
	u.t.Helper()
	rep, err := u.conn.UserRemove(access.WithToken(within(u.t, 10*time.Second), u.token), &seqpb.UserRemoveRequest{Name: name})
	if err != nil || rep.Refusal != nil {
		u.t.Fatalf("remove %s: %v, %v", name, rep.GetRefusal(), err)
	}
	u.unconfirmed = append(u.unconfirmed, rep.Unconfirmed...)
}

// waitTimeout bounds waits that normally take under a second, with room for a stalled machine.
const waitTimeout = 10 * time.Second

// Just after the first user is created, a node may not know yet that logins are required. It must
// still forward the caller's token to the leader.
func TestNodeWithoutUserListForwardsCallerToken(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := Options{Allocs: 1}
	o.Stores = 1
	c := start(t, o)
	u := usersOf(t, c.Endpoints().RPC)
	u.token = u.add(&seqpb.User{Name: "boss", Role: "admin"})
	c.Alloc(0).Guard().Replace(access.Users{})
	u.add(&seqpb.User{Name: "im", Role: "allocate"})
}

func TestOneTokenWorksOnEveryProtocol(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := Options{Allocs: 2}
	o.Sets, o.Stores, o.Redis, o.HTTP = 2, 1, "127.0.0.1:0", "127.0.0.1:0"
	c := start(t, o)
	at, ctx := c.Endpoints(), within(t, 60*time.Second)
	old := dial(t, c)
	alloc(t, old, 1)

	// Enable authentication without an outage, by way of a temporary anonymous user.
	u := usersOf(t, at.RPC)
	u.add(&seqpb.User{Name: access.Anonymous, Role: "admin"})
	boss := u.add(&seqpb.User{Name: "boss", Role: "admin"})
	im := u.add(&seqpb.User{Name: "im", Role: "allocate", Space: "conv", Prefix: "im:"})
	alloc(t, old, 1)
	u.token = boss
	u.remove(access.Anonymous)
	testenv.Eventually(t, waitTimeout, "who has not logged in is refused on an open connection", func() bool {
		_, err := old.Alloc(ctx, client.UID(1))
		return errors.Is(err, client.ErrUnauthorized)
	})

	t.Run("SDK", func(t *testing.T) {
		if _, err := client.Dial(ctx, c.Addrs()); !errors.Is(err, client.ErrUnauthorized) {
			t.Errorf("without a login: %v", err)
		}
		cl, err := client.Dial(ctx, c.Addrs(), client.WithToken(im))
		must(t, err)
		defer cl.Close()
		rs, err := cl.AllocMany(ctx, []client.Request{{Key: client.Name("conv", "im:1"), N: 1}, {Key: client.Name("conv", "x"), N: 1}, {Key: client.Name("conv", "im:2"), N: 1}})
		if len(rs) != 3 {
			t.Fatal(err)
		}
		if rs[0].Err != nil || !errors.Is(rs[1].Err, client.ErrUnauthorized) || rs[2].Err != nil {
			t.Errorf("%+v", rs)
		}
		if _, err := cl.Advance(ctx, client.Name("conv", "im:1"), 100); !errors.Is(err, client.ErrUnauthorized) {
			t.Errorf("advance by a user who allocates: %v", err)
		}
	})
	t.Run("gRPC", func(t *testing.T) {
		conn, err := rpc.Dialer{}.Seq(at.RPC)
		must(t, err)
		defer conn.Close()
		q := &seqpb.CurrentRequest{Space: "conv", Names: []string{"im:1"}}
		if _, err := conn.Current(ctx, q); err == nil {
			t.Error("without a login it was answered")
		}
		if _, err := conn.Current(access.WithToken(ctx, im), q); err != nil {
			t.Error(err)
		}
		if _, err := conn.Current(access.WithToken(ctx, im), &seqpb.CurrentRequest{Space: "conv", Names: []string{"x"}}); err == nil {
			t.Error("another's key was told")
		}
	})
	t.Run("restart", func(t *testing.T) {
		conn, err := rpc.Dialer{}.Admin(at.RPC)
		must(t, err)
		defer conn.Close()
		q := &seqpb.RestartRequest{Node: "a2"}
		if rep, err := conn.Restart(access.WithToken(ctx, im), q); err == nil || !strings.Contains(err.Error(), "operate") {
			t.Errorf("by a user who allocates: %v, %v", rep, err)
		}
		// This error comes only from the target node, so it proves that the call was forwarded
		// there.
		if rep, err := conn.Restart(access.WithToken(ctx, boss), q); err != nil || !strings.Contains(rep.GetRefusal().GetMessage(), "shares its process") {
			t.Errorf("of a node that is no process: %v, %v", rep, err)
		}
	})
	t.Run("Redis", func(t *testing.T) {
		for name, o := range map[string]goredis.Options{
			"AUTH token": {Password: im, Protocol: 2}, "AUTH user token": {Username: "im", Password: im, Protocol: 2}, "HELLO AUTH": {Username: "im", Password: im, Protocol: 3},
			"default user": {Username: "default", Password: im, Protocol: 3}, "newline": {Password: im + "\r\n", Protocol: 2},
		} {
			o.Addr, o.MaxRetries = at.Redis, -1
			r := goredis.NewClient(&o)
			for i := range 20 {
				if err := r.Incr(ctx, fmt.Sprintf("im:%d", i)).Err(); err != nil {
					t.Errorf("%s: im:%d: %v", name, i, err)
				}
			}
			if err := r.Incr(ctx, "x").Err(); err == nil || !strings.Contains(err.Error(), "im:") {
				t.Errorf("%s: another's key: %v", name, err)
			}
			r.Close()
		}
		for name, o := range map[string]goredis.Options{"none": {}, "wrong": {Password: "x"}, "another's": {Username: "boss", Password: im}} {
			o.Addr, o.MaxRetries, o.Protocol = at.Redis, -1, 2
			r := goredis.NewClient(&o)
			if err := r.Incr(ctx, "im:1").Err(); err == nil || !strings.Contains(err.Error(), "NOAUTH") && !strings.Contains(err.Error(), "WRONGPASS") {
				t.Errorf("login %s: %v", name, err)
			}
			r.Close()
		}
	})
	t.Run("HTTP", func(t *testing.T) {
		hc := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		for _, q := range []struct {
			token, method, path, body string
			want                      int
		}{
			{"", "GET", "/v1/status", "", 401}, {"x", "GET", "/v1/status", "", 401}, {im, "GET", "/v1/status", "", 200}, {"", "GET", "/healthz", "", 200},
			{im, "POST", "/v1/alloc", `{"space":"conv","key":"im:1"}`, 200}, {im, "POST", "/v1/alloc", `{"space":"conv","key":"x"}`, 403},
			{im, "POST", "/v1/admin/undrain", `{"node":"a1"}`, 403}, {boss, "POST", "/v1/admin/undrain", `{"node":"a1"}`, 200}, {"", "GET", "/metrics", "", 401},
		} {
			r, err := http.NewRequestWithContext(ctx, q.method, "http://"+at.HTTP+q.path, strings.NewReader(q.body))
			must(t, err)
			if q.token != "" {
				r.Header.Set("Authorization", "Bearer "+q.token)
			}
			rep, err := hc.Do(r)
			must(t, err)
			rep.Body.Close()
			if rep.StatusCode != q.want {
				t.Errorf("%s %s %s: %d, want %d", q.method, q.path, q.body, rep.StatusCode, q.want)
			}
		}
	})
	t.Run("who may read a node's files can add an administrator", func(t *testing.T) {
		file, err := os.ReadFile(filepath.Join(c.opts.Dir, "a1", "users"))
		must(t, err)
		lost := usersOf(t, at.RPC)
		lost.token = string(regexp.MustCompile(`seq_[a-z2-7]{32}`).Find(file))
		lost.add(&seqpb.User{Name: "boss2", Role: "admin"})
	})
	t.Run("a removal", func(t *testing.T) {
		cl, err := client.Dial(ctx, c.Addrs(), client.WithToken(im), client.WithBudget(time.Second))
		must(t, err)
		defer cl.Close()
		r := goredis.NewClient(&goredis.Options{Addr: at.Redis, Password: im, MaxRetries: -1, PoolSize: 1, Protocol: 2})
		defer r.Close()
		conn, err := rpc.Dialer{}.Seq(at.RPC)
		must(t, err)
		defer conn.Close()
		w, err := conn.WatchRoutes(access.WithToken(ctx, im), &seqpb.RoutesRequest{})
		must(t, err)
		ended := make(chan error, 1)
		go func() {
			for {
				if _, err := w.Recv(); err != nil {
					ended <- err
					return
				}
			}
		}()
		must(t, r.Incr(ctx, "im:1").Err())
		u.remove("im")
		testenv.Eventually(t, waitTimeout, "the SDK's connection is refused", func() bool {
			_, err := cl.Alloc(ctx, client.Name("conv", "im:1"))
			return errors.Is(err, client.ErrUnauthorized)
		})
		testenv.Eventually(t, waitTimeout, "the Redis connection is refused", func() bool { return r.Incr(ctx, "im:1").Err() != nil })
		select {
		case err := <-ended:
			if !strings.Contains(err.Error(), "removed") {
				t.Errorf("the stream ended with %v", err)
			}
		case <-time.After(waitTimeout):
			t.Error("a removed user's stream goes on")
		}
	})
}

func TestNodeUsesCachedUsersWhileStoresAreDown(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	o := Options{Allocs: 1}
	o.Dir, o.Stores = dir, 1
	c := start(t, o)
	u := usersOf(t, c.Endpoints().RPC)
	u.token = u.add(&seqpb.User{Name: "boss", Role: "admin"})
	m := c.allocs[0]
	c.stores[0].running = false
	c.stores[0].node.Kill()
	m.running = false
	m.node.Kill()
	must(t, c.startAlloc(m, "", ""))
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	conn, err := rpc.Dialer{}.Seq(c.Endpoints().RPC)
	must(t, err)
	defer conn.Close()
	if _, err := conn.GetRoutes(ctx, &seqpb.RoutesRequest{}); err == nil {
		t.Error("somebody unknown was let in")
	}
	if _, err := conn.GetRoutes(access.WithToken(ctx, u.token), &seqpb.RoutesRequest{}); err != nil {
		t.Errorf("an administrator is locked out: %v", err)
	}
}

// Operator actions and node events of all Sets appear in one event log.
func TestEventLogRecordsOperatorActionsAndNodeEvents(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := Options{Allocs: 1}
	o.Sets, o.Stores, o.HTTP, o.LeaseTTL, o.RaftTimeout = 2, 1, "127.0.0.1:0", 2*time.Second, 400*time.Millisecond
	c := start(t, o)
	at := c.Endpoints()
	u := usersOf(t, at.RPC)
	u.token = u.add(&seqpb.User{Name: "boss", Role: "admin"})
	admin, err := rpc.Dialer{}.Admin(at.RPC)
	must(t, err)
	defer admin.Close()
	ctx := access.WithToken(within(t, 30*time.Second), u.token)
	if rep, err := admin.RemoveStore(ctx, &seqpb.RemoveStoreRequest{Id: "s9"}); err != nil || rep.Refusal == nil {
		t.Fatalf("%v, %v: a store that is not there was removed", rep, err)
	}
	if rep, err := admin.Restart(ctx, &seqpb.RestartRequest{Node: "a9"}); err != nil || rep.Refusal == nil {
		t.Fatalf("%v, %v: a node that is not there was restarted", rep, err)
	}
	c.allocs[1].running = false
	c.allocs[1].node.Kill()

	// The "add user" event has no User, because the first user is added without a login.
	want := []seqpb.Event{
		{Kind: "leader elected", Set: "s1"}, {Kind: "add user", Set: "s1"}, {Kind: "remove store", Set: "s1", User: "boss", Failed: true},
		{Kind: "restart", Set: "s1", User: "boss", Failed: true}, {Kind: "node lost", Set: "s2"},
	}
	var log []*seqpb.Event
	for i := 0; i < len(want); {
		w := &want[i]
		if slices.ContainsFunc(log, func(e *seqpb.Event) bool {
			asked := w.Kind == "add user" || w.User != ""
			return e.Kind == w.Kind && e.Set == w.Set && e.User == w.User && e.Failed == w.Failed && (e.From != "") == asked && e.TimeMs != 0
		}) {
			i++
			continue
		}
		rep, err := u.conn.Events(ctx, &seqpb.EventsRequest{})
		if err != nil || rep.Refusal != nil {
			t.Fatalf("%v, %v; without %q in %v", rep.GetRefusal(), err, w.Kind, log)
		}
		log = rep.Events
		time.Sleep(readyPoll)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s/v1/events?after=%d", at.HTTP, log[len(log)-2].Number), nil)
	must(t, err)
	r.Header.Set("Authorization", "Bearer "+u.token)
	rep, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(r)
	must(t, err)
	defer rep.Body.Close()
	if body, err := io.ReadAll(rep.Body); err != nil || !strings.Contains(string(body), fmt.Sprintf(`"number":%d,`, log[len(log)-1].Number)) {
		t.Errorf("over HTTP: %d %s, %v", rep.StatusCode, body, err)
	}
}
