package conformance

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testenv.IgnoreKitex()...) }

const (
	nodes    = 4
	sections = 8
	// waitTimeout is far longer than any call needs. Reaching it fails the test.
	waitTimeout = 30 * time.Second
)

type place string

const (
	local     place = "local"
	otherNode place = "other node"
	otherSet  place = "other Set"
)

var places = []place{local, otherNode, otherSet}

// user describes a test caller. The name is empty for a caller that does not log in.
type user struct {
	name          string
	role          access.Role
	space, prefix string
}

var (
	admin = user{name: "admin", role: access.Admin}
	users = []user{
		admin, {},
		{name: "read", role: access.Read},
		{name: "allocate", role: access.Allocate},
		{name: "operate", role: access.Operate},
		{name: "in-scope", role: access.Operate, space: "conv", prefix: "im:"},
		{name: "out-of-scope", role: access.Operate, space: "conv", prefix: "mail:"},
	}
)

func (u user) token() string {
	if u.name == "" {
		return ""
	}
	return "token-of-" + u.name
}

// fixture is a cluster of two Sets with two AllocSvrs each.
type fixture struct {
	*cluster.Cluster
	conn *rpc.AdminConn
	sdk  *client.Client
	web  *http.Client
	used uint64
}

var must = testenv.Must

func start(t *testing.T) *fixture {
	f := &fixture{web: &http.Client{Transport: &http.Transport{}, Timeout: waitTimeout}, Cluster: cluster.StartFor(t, cluster.Options{
		Sets: 2, Stores: 1, Allocs: nodes / 2, Sections: sections, Redis: "127.0.0.1:0", HTTP: "127.0.0.1:0",
		LeaseTTL: 10 * time.Second,
		Alloc: func(c *node.AllocConfig) {
			c.Neighbours = nil                              // make nodes forward requests over the network
			c.RedisDatabases = map[int][]string{2: {"uid"}} // Redis database 2 accepts only integer keys
		},
	})}
	var err error
	f.conn, err = rpc.Dialer{Token: admin.token}.Admin(f.Endpoints().RPC)
	must(t, err)
	f.sdk, err = client.Dial(t.Context(), f.Addrs(), client.WithTokenSource(admin.token), client.WithBudget(waitTimeout))
	must(t, err)
	t.Cleanup(func() { f.conn.Close(); f.sdk.Close(); f.web.CloseIdleConnections() })
	rep, err := f.conn.SetMove(t.Context(), &seqpb.SetMoveRequest{From: "s1", To: "s2", Ranges: []*seqpb.Range{
		{Space: 1, Lo: 1 << 31, Last: 1<<32 - 1}, {Space: 2, Lo: 1 << 63, Last: 1<<64 - 1},
	}})
	if err != nil || rep.Refusal != nil {
		t.Fatal(rep, err)
	}
	testenv.Eventually(t, waitTimeout, "the move", func() bool {
		rep, err := f.conn.SetMoves(t.Context(), &seqpb.SetMovesRequest{})
		return err == nil && len(rep.Moves) == 1 && rep.Moves[0].State == "done"
	})
	for _, u := range users {
		if u.name != "" {
			f.addUser(t, u, math.MaxUint32)
		}
	}
	f.awaitNodes(t, "an even share of sections", func(a *node.Alloc) bool { return a.Stats().Serving == sections/2 })
	for i := range nodes {
		testenv.Eventually(t, waitTimeout, "the final routes", func() bool {
			table, owned := f.Alloc(i).Routes().Load(), 0
			for section := range uint64(sections) {
				if r, _ := table.Lookup(terms.Key{Space: 1, Hi: uint64(i/2)<<31 + section<<8}); r.Owner.Addr == f.Addrs()[i] {
					owned++
				}
			}
			moved, _ := table.Lookup(terms.Key{Space: 1, Hi: 1 << 31})
			return moved.Set == "s2" && owned == sections/2
		})
	}
	return f
}

func (f *fixture) awaitNodes(t *testing.T, what string, done func(*node.Alloc) bool) {
	t.Helper()
	for i := range nodes {
		testenv.Eventually(t, waitTimeout, what, func() bool { return done(f.Alloc(i)) })
	}
}

func (f *fixture) addUser(t *testing.T, u user, rate uint32) {
	t.Helper()
	hash := access.HashToken(u.token())
	rep, err := f.conn.UserAdd(t.Context(), &seqpb.UserAddRequest{User: &seqpb.User{
		Name: u.name, Role: u.role.String(), Space: u.space, Prefix: u.prefix, Rate: rate, TokenHash: hash[:],
	}})
	if err != nil || rep.Refusal != nil {
		t.Fatal(rep, err)
	}
}

// keys returns n unused keys that all have the same owner, and that owner's address.
func (f *fixture) keys(t *testing.T, space string, want place, n int) (keys []string, owner string) {
	t.Helper()
	for len(keys) < n {
		f.used++
		key := fmt.Sprint(f.used%2<<31 + f.used*129)
		if space == "conv" {
			key = "im:" + key
		}
		table := f.Alloc(0).Routes().Load()
		sp, _ := table.Space(space)
		id, err := sp.Parse(key)
		must(t, err)
		r, _ := table.Lookup(id)
		at := otherNode
		if r.Set != "s1" {
			at = otherSet
			r, err = f.Alloc(nodes - 1).Routes().Load().Lookup(id)
			must(t, err)
		} else if r.Owner.Addr == f.Endpoints().RPC {
			at = local
		}
		if at == want && cmp.Or(owner, r.Owner.Addr) == r.Owner.Addr {
			keys, owner = append(keys, key), r.Owner.Addr
		}
	}
	return keys, owner
}

// spent returns a user's total quota usage on all nodes.
func (f *fixture) spent(u user) (units uint64) {
	for i := range nodes {
		units += f.Alloc(i).Guard().Spent(u.name)
	}
	return units
}

func (f *fixture) metrics(t *testing.T) map[string]float64 {
	t.Helper()
	rep, err := f.fetch(t.Context(), admin, http.MethodGet, "/metrics", nil)
	must(t, err)
	defer rep.Body.Close()
	all := map[string]float64{}
	for lines := bufio.NewScanner(rep.Body); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), " ")
		all[name], _ = strconv.ParseFloat(value, 64)
	}
	return all
}

func (f *fixture) fetch(ctx context.Context, u user, method, path string, body []byte) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+f.Endpoints().HTTP+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if u.name != "" {
		r.Header.Set("Authorization", "Bearer "+u.token())
	}
	return f.web.Do(r)
}
