package deploytest_test

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// These tests start each deployment of the manual from the folders that seqsvr init writes. Unlike the other tests
// on a network, they are part of the gate.

func TestSmokeOfOneNode(t *testing.T) {
	smoke(t, "10.0.0.1:7100", func(n *network) {
		n.follow(n.blocks("Start with one node"))
		n.run(asAdmin + "seqctl user add app --role allocate --out app.token")
	})
}

func TestSmokeOfThreeNodes(t *testing.T) {
	smoke(t, allNodes, func(n *network) { n.follow(n.blocks("Bootstrap a cluster")) })
}

func TestSmokeOfSeparateTiers(t *testing.T) {
	smoke(t, "10.0.0.1:7100,10.0.0.2:7100", (*network).bootstrapTiers)
}

// smoke kills a deployment's processes under load. Every key must then be served again, above its earlier numbers.
func smoke(t *testing.T, servers string, deploy func(*network)) {
	newShell(t).isolate(func(n *network) {
		n.settings = []string{"SEQ_LEASE_TTL=" + cluster.LeaseTTL.String()} // Other packages keep the machine busy.
		deploy(n)
		c := n.dialAsApp(servers)
		l := n.startLoad(c)
		l.lossy.Store(true)
		name := client.Name("conv", "smoke")
		last := n.allocate(c, name)
		expectService := func(after string) {
			l.awaitAll()
			next := n.allocate(c, name)
			if next <= last {
				t.Fatalf("after %s, %d follows %d", after, next, last)
			}
			last = next
		}

		if len(n.nodes) > 1 {
			lost := slices.DeleteFunc(slices.Clone(n.nodes), func(p *process) bool { return !p.runsOn("10.0.0.1") })
			if len(lost) == 0 {
				t.Fatal("no process runs on the first machine")
			}
			killAll(lost...)
			expectService("the loss of a machine's processes")
			startAll(lost...)
		}

		killAll(n.nodes...)
		n.run("rm */shm/*")
		startAll(n.nodes...)
		expectService("a crash of all machines")
	})
}
