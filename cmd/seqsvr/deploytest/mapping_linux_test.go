package deploytest_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const freePorts = " --listen 127.0.0.1:0 --redis 127.0.0.1:0 --http 127.0.0.1:0"

func (p *process) addr(name string) string {
	awaitReady(p)
	return regexp.MustCompile(name + `=(\S+)`).FindStringSubmatch(p.Stdout())[1]
}

// mapPort forwards a new port to addr, as docker run -p does.
func (s *shell) mapPort(addr string) string {
	return servers.StartProxy(s.T, addr).Addr()
}

// seqctl must relay through the mapped port, not dial the nodes' advertised loopback addresses.
// Behind a real port mapping, those addresses could belong to another cluster.
func TestAllSetsAreReachableThroughOneForwardedPort(t *testing.T) {
	testenv.Long(t)
	s := newShell(t)
	dev := s.start("seqsvr dev --sets 2 --stores 1 --data dev" + freePorts)
	defer stop(dev)
	if out := s.run("seqctl --timeout 30s alloc 5 1000000 --server " + dev.addr("listen")); strings.Contains(out, "relaying") {
		t.Errorf("relayed without need:\n%s", out)
	}
	ctl := "seqctl --timeout 30s --server " + s.mapPort(dev.addr("listen")) + " "
	s.run(ctl + "set move --from s1 --to s2 --range 0-1000 --yes")
	s.run(ctl+"-o json alloc 5", `"first":2,`, "relaying")
	s.run(ctl+"export", "5,2", "1000000,1")
	s.run(ctl + "backup both.seqbackup")
	inOtherSet := strings.Fields(s.run(ctl + "nodes 2>/dev/null | grep 'alloc *s2'"))[0]
	s.run(ctl + "drain " + inOtherSet)
	s.run(ctl + "undrain " + inOtherSet)
	s.fails(ctl+"restart "+inOtherSet, "shares its process")
	s.fails("seqsvr run --data dev"+freePorts, "belongs to seqsvr dev")
}

func TestRelayedClientCannotReachInternalServicesOrOutsidePorts(t *testing.T) {
	testenv.Slow(t)
	s := newShell(t)
	p := s.start("seqsvr run --data data --arena-dir shm" + freePorts)
	addr := p.addr("listen")
	store := s.dial(addr).Routes().Sets[0].Stores[0]
	d := &relay.Dialer{Mode: relay.Always, Servers: []string{addr}}
	refused := func(target, want string) bool {
		c, err := d.Dial(target, waitTimeout)
		if err == nil {
			c.Close()
		}
		return strings.Contains(fmt.Sprint(err), want)
	}
	if !refused(s.mapPort(addr), "is not a node of this cluster") {
		t.Error("relayed to a port outside the cluster")
	}
	conn, err := rpc.Dialer{Relay: d}.Store(store)
	s.must(err)
	defer conn.Close()
	if _, err := conn.Founding(t.Context(), &seqpb.FoundingRequest{}); !strings.Contains(fmt.Sprint(err), "is for nodes") {
		t.Errorf("a relayed client called a service for nodes: %v", err)
	}
	s.run("seqctl user add ops --role admin > token --server " + addr)
	s.await("the relay to require a login", func() bool { return refused(store, "needs a login") })

	const list = "seqctl --token-file token --relay always --timeout 2s user list --server "
	s.eventually(list + addr)
	stop(p)
	p.line += " --admin-on-rpc=false"
	s.fails(list+p.start().addr("listen"), "set admin_on_rpc to true")
}
