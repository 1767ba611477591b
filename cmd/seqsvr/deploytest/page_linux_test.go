package deploytest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const allNodes = "10.0.0.1:7100,10.0.0.2:7100,10.0.0.3:7100"

func TestDocumentedDeploymentSurvivesLossOfEachMachine(t *testing.T) {
	isolated(t, func(n *network) {
		status := n.follow(n.blocks("Bootstrap a cluster"))
		if strings.Count(status, "follower") != 2 || strings.Count(status, " serving ")+strings.Count(status, " idle ") != 3 {
			t.Fatalf("not three nodes:\n%s", status)
		}
		n.fails("seqctl --server 10.0.0.1:7100 --timeout 1s alloc 1", "TLS")
		n.fails("seqctl --server 10.0.0.1:7100 --ca cluster/admin/ca.crt alloc 1", "needs a login")
		n.fails(asAdmin+"seqctl restart n2", "restart that process instead")
		n.run(on("10.0.0.2", "seqsvr health --config cluster/n2/seqsvr.yaml"), "ready")
		for host, foreign := range map[string]bool{"10.0.0.2": false, "10.0.0.4": true} {
			out := n.run(on(host, "seqsvr run --config cluster/n2/seqsvr.yaml --check-config"))
			if strings.Contains(out, "10.0.0.2 is not an address of this machine") != foreign {
				t.Errorf("the configuration of n2, checked on %s:\n%s", host, out)
			}
		}
		n.eventually("for f in 10.0.0.3/lib/seqsvr/backups/*.seqbackup; do seqctl verify $f; done")

		c := n.dialAsApp(allNodes)
		n.awaitOwners(c, 3)
		l := n.startLoad(c)
		l.lossy.Store(true)
		for i := range n.nodes {
			// The background load may use none of this node's keys, so also check a key that the
			// node owns.
			key := n.awaitShares(c)[fmt.Sprint("n", i+1)][0]
			before := n.allocate(c, key)
			role := strings.Fields(n.run(asAdmin + fmt.Sprintf("seqctl nodes | grep '^n%d .*store'", i+1)))[4]
			restore := n.lose(i)
			lost := time.Now()
			if after := n.allocate(c, key); after <= before {
				t.Errorf("key %v: got %d after %d", key, after, before)
			}
			l.awaitAll()
			t.Logf("lost n%d (%s): all keys served again after %v", i+1, role, time.Since(lost).Round(10*time.Millisecond))
			restore()
		}
		l.awaitAll()
	})
}

func TestSingleNodeGrowsToThreeWhileServing(t *testing.T) {
	isolated(t, func(n *network) {
		n.follow(n.blocks("Start with one node"))
		n.run(asAdmin + "seqctl user add app --role allocate > app.token")
		c := n.dialAsApp("10.0.0.1:7100")
		l := n.startLoad(c)
		n.follow(n.blocks("Add nodes"))
		n.awaitShares(c)

		// Stop the original node: the two new nodes must keep serving. Then restart it with no
		// data.
		stop(n.nodes[0])
		l.awaitAll()
		n.run("rm -r 10.0.0.1/lib/seqsvr")
		n.fails("timeout 60 "+n.nodes[0].line, "set join to them")
		n.run("echo 'join: [10.0.0.2, 10.0.0.3]' >> cluster/n1/seqsvr.yaml")
		awaitReady(n.nodes[0].start())
		stop(n.nodes[1])
		l.awaitAll()
		n.run(asAdmin + "seqctl --timeout 30s alloc 7")
	})
}

func TestNodeThatLostItsDataWaitsForARecovery(t *testing.T) {
	isolated(t, func(n *network) {
		n.follow(n.blocks("Start with one node"))
		n.run(asAdmin + "seqctl user add app --role allocate > app.token; seqctl alloc 42; seqctl backup all.seqbackup")
		n.eventually("ls 10.0.0.1/lib/seqsvr/backups/*.seqbackup")
		stop(n.nodes[0])
		n.run("rm -r 10.0.0.1/lib/seqsvr/n1")
		n.fails("timeout 60 "+n.nodes[0].line, "run seqsvr recover --backup")
		n.run(recoverLine(n.nodes[0], "--backup all.seqbackup"))
		startAll(n.nodes[0])
		n.run(asAdmin+"seqctl --timeout 30s --token-file app.token -o json alloc 42", `"discontinuity":true`)
	})
}
