package cluster

import (
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// firewall is a listener that can be made to drop its connections.
type firewall struct {
	net.Listener
	mu      sync.Mutex
	blocked bool
	conns   []net.Conn
}

func (f *firewall) Accept() (net.Conn, error) {
	for {
		c, err := f.Listener.Accept()
		if err != nil {
			return nil, err
		}
		f.mu.Lock()
		blocked := f.blocked
		f.conns = append(f.conns, c)
		f.mu.Unlock()
		if !blocked {
			return c, nil
		}
		c.Close()
	}
}

func (f *firewall) block(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.blocked = on; on {
		for _, c := range f.conns {
			c.Close()
		}
		f.conns = nil
	}
}

// leaderView returns the first Set's leader and its status. The status is empty if there is no
// leader.
func leaderView(t *testing.T, c *Cluster) (leader *member[*node.Store], set *seqpb.SetStatus) {
	t.Helper()
	for _, m := range c.stores {
		if leads, _ := m.node.Leading(); leads {
			reply, err := m.node.Admin().Status(t.Context(), &seqpb.StatusRequest{Local: true})
			must(t, err)
			return m, reply.Sets[0]
		}
	}
	return nil, &seqpb.SetStatus{}
}

func sectionsOf(t *testing.T, c *Cluster, id string) int {
	t.Helper()
	_, set := leaderView(t, c)
	for _, a := range set.Allocs {
		if a.Id == id {
			return int(a.Sections)
		}
	}
	return -1
}

func awaitProblem(t *testing.T, c *Cluster, kind health.Kind, id string) (found health.Problem) {
	t.Helper()
	testenv.Eventually(t, waitTimeout, string(kind)+" is reported for "+id, func() bool {
		_, set := leaderView(t, c)
		problems := health.Problems([]health.Set{{SetStatus: set}}, nil, time.Now())
		i := slices.IndexFunc(problems, func(p health.Problem) bool { return p.Kind == kind && p.Node == id })
		if i >= 0 {
			found = problems[i]
		}
		return i >= 0
	})
	return found
}

// countOnce allocates one number for each of 16 uids, and checks that each gets the expected
// number.
func countOnce(t *testing.T, cl *client.Client, want int64) {
	t.Helper()
	for i := range uint64(16) {
		if r, err := cl.Alloc(within(t, waitTimeout), client.UID(i*769)); err != nil || r.First != want {
			t.Fatalf("uid %d: got %d, want %d: %v", i*769, r.First, want, err)
		}
	}
}

func TestSectionsMoveOffUnreachableNodeAndBack(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	walls := map[string]*firewall{}
	o := Options{Allocs: 2}
	o.Stores, o.Sections = 1, 16
	o.Alloc = func(cfg *node.AllocConfig) {
		walls[cfg.Node] = &firewall{Listener: cfg.RPC}
		cfg.RPC = walls[cfg.Node]
	}
	c := start(t, o)
	cl := dial(t, c)
	testenv.Eventually(t, waitTimeout, "a2 has its share", func() bool { return sectionsOf(t, c, "a2") == 8 })
	countOnce(t, cl, 1)

	walls["a2"].block(true)
	awaitProblem(t, c, health.AddressUnreachable, "a2")
	testenv.Eventually(t, waitTimeout, "a1 has all sections", func() bool { return sectionsOf(t, c, "a1") == 16 })
	countOnce(t, cl, 2)

	// If no AllocSvr is reachable, the leader does not reassign any section.
	walls["a1"].block(true)
	if p := awaitProblem(t, c, health.AddressUnreachable, "a1"); !p.Bad {
		t.Errorf("not critical: %v", p)
	}
	if _, set := leaderView(t, c); set.Unowned != 0 {
		t.Errorf("%d sections have no owner", set.Unowned)
	}

	walls["a2"].block(false)
	testenv.Eventually(t, waitTimeout, "a2 has all sections", func() bool { return sectionsOf(t, c, "a2") == 16 })
	countOnce(t, cl, 3)
}

func TestANodeWithAWrongAddressGetsNoSections(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	ca := certstest.New(t, "prod")
	var addrOfA1 string
	o := Options{Allocs: 1}
	o.Name, o.Stores, o.Sections = ca.Cluster(), 1, 16
	o.Store = func(cfg *node.StoreConfig) { cfg.Certs = ca.Own(cfg.ID) }
	o.Alloc = func(cfg *node.AllocConfig) {
		switch cfg.Certs = ca.Own(cfg.Node); cfg.Node {
		case "a1":
			addrOfA1 = cfg.Addr
		case "closed":
			cfg.Addr = closedPort(t)
		case "copied":
			cfg.Addr = addrOfA1
		case "uncertified":
			cfg.Certs = ca.OwnAt(cfg.Node, "elsewhere.example")
		}
	}
	c := start(t, o)
	reasons := map[string]string{"closed": "tls with", "copied": `node "a1" answers there`, "uncertified": "does not name 127.0.0.1"}
	for id := range reasons {
		_, err := c.AddAlloc(id)
		must(t, err)
	}
	for id, reason := range reasons {
		if p := awaitProblem(t, c, health.AddressUnreachable, id); !strings.Contains(p.What, reason) {
			t.Errorf("%q does not say %q", p.What, reason)
		}
	}
	for i, section := range c.Alloc(0).Routes().Load().Sets[0].Sections {
		if section.Epoch != 1 {
			t.Errorf("section %d has changed owners", i)
		}
	}
}

func TestLeaderStepsDownWhenAllocSvrsCannotReachIt(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	walls := map[string]*firewall{}
	o := Options{Allocs: 2}
	o.Store = func(cfg *node.StoreConfig) {
		walls[cfg.ID] = &firewall{Listener: cfg.RPC}
		cfg.RPC = walls[cfg.ID]
	}
	c := start(t, o)
	cl := dial(t, c)
	for round := range int64(2) {
		countOnce(t, cl, round+1)
		var blocked *member[*node.Store]
		testenv.Eventually(t, waitTimeout, "there is a leader", func() bool { blocked, _ = leaderView(t, c); return blocked != nil })
		walls[blocked.id].block(true)
		testenv.Eventually(t, waitTimeout, "the AllocSvrs have another leader", func() bool {
			return !slices.ContainsFunc(c.allocs, func(m *member[*node.Alloc]) bool {
				return m.node.Leader() == "" || m.node.Leader() == blocked.rpcAddr
			})
		})
		awaitProblem(t, c, health.StoreLagging, blocked.id)
	}
	countOnce(t, cl, 3)
}

func TestNodeRejectsAndReportsRenewedCertificateThatOmitsItsAddress(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	ca := certstest.New(t, "prod")
	c := startSecure(t, ca)
	nodes := []string{c.allocs[0].id, c.stores[0].id}
	for _, id := range nodes {
		ca.OwnAt(id, "localhost")
	}
	for _, id := range nodes {
		if p := awaitProblem(t, c, health.CertificateRefused, id); !strings.Contains(p.What, "does not name 127.0.0.1") {
			t.Error(p)
		}
	}
	cl, err := client.Dial(within(t, waitTimeout), c.Addrs()[:1], client.WithTLS(ca.Client(ca.Of("alice", time.Hour))))
	must(t, err)
	defer cl.Close()
	countOnce(t, cl, 1)

	for _, id := range nodes {
		ca.Files(id)
	}
	testenv.Eventually(t, waitTimeout, "the corrected certificates are accepted", func() bool {
		_, set := leaderView(t, c)
		return !slices.ContainsFunc(health.Problems([]health.Set{{SetStatus: set}}, nil, time.Now()), func(p health.Problem) bool {
			return p.Kind == health.CertificateRefused
		})
	})
}
