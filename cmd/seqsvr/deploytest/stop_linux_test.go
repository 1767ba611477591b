package deploytest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"uuid"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

type counters struct {
	s    *shell
	last int64
}

func (k *counters) next(c *client.Client, after string) {
	k.s.Helper()
	k.last++
	for i := range keyCount {
		if r, err := c.Alloc(k.s.Context(), client.UID(uid(i))); err != nil || r.First != k.last {
			k.s.Fatalf("after %s, key %d: got %d, %v; want %d", after, uid(i), r.First, err, k.last)
		}
	}
}

func startAll(all ...*process) {
	for _, p := range all {
		p.start()
	}
	awaitReady(all...)
}

// checkOrders shuts the processes down in each of the given orders and simulates a reboot of all
// machines. No numbers may be skipped after the restart.
func checkOrders(n *network, c *client.Client, all []*process, orders ...[][]int) {
	k := counters{s: n.shell}
	n.awaitOwners(c, 3)
	k.next(c, "the first start")
	for _, order := range orders {
		for _, group := range order {
			var together []*process
			for _, i := range group {
				together = append(together, all[i])
			}
			stop(together...)
		}
		n.run("rm -f */shm/*")
		startAll(all...)
		k.next(c, fmt.Sprint("stopping in the order ", order))
	}
}

func TestStoppingNodesInAnyOrderSkipsNoNumbers(t *testing.T) {
	isolated(t, func(n *network) {
		n.follow(n.blocks("Bootstrap a cluster"))
		checkOrders(n, n.dialAsApp(allNodes), n.nodes, [][]int{{0, 1, 2}}, [][]int{{0}, {1}, {2}}, [][]int{{1, 2}, {0}})
		n.eventually(asAdmin + "seqctl status --check")
		n.run(asAdmin + "seqctl audit > events && grep 'node left' events && ! grep 'node lost' events")
	})
}

func TestStoppingStoresAndAllocSvrsInAnyOrderSkipsNoNumbers(t *testing.T) {
	isolated(t, func(n *network) {
		const peers = "s1=10.0.0.1:7120/10.0.0.1:7110,s2=10.0.0.2:7120/10.0.0.2:7110,s3=10.0.0.3:7120/10.0.0.3:7110"
		var stores, allocs []*process
		for i := 1; i <= 3; i++ {
			host := fmt.Sprint("10.0.0.", i)
			stores = append(stores, n.start(on(host, fmt.Sprintf(
				"storesvr --insecure --node s%d --data /var/lib/s --rpc-listen %s:7110 --raft-listen %[2]s:7120 --bootstrap --peers %s", i, host, peers))))
			allocs = append(allocs, n.start(on(host, fmt.Sprintf(
				"allocsvr --insecure --node a%d --rpc-listen %s:7100 --stores %s", i, host, strings.ReplaceAll(allNodes, "7100", "7110")))))
		}
		all := slices.Concat(stores, allocs)
		awaitReady(all...)
		c := n.dial(allNodes)
		checkOrders(n, c, all, [][]int{{0, 1, 2, 3, 4, 5}}, [][]int{{3}, {0}, {4}, {1}, {5}, {2}}, [][]int{{0, 1, 2}, {3, 4, 5}})

		// Wait until keys have moved back to their original nodes, which remember the request IDs.
		n.eventually("seqctl --server " + allNodes + " status | grep '0 unowned, 0 moving'")
		var requests []client.Request
		for i := range keyCount {
			requests = append(requests, client.Request{Key: client.UID(uid(i)), N: 1, RequestID: uuid.New()})
		}
		_, err := c.AllocMany(t.Context(), requests)
		n.must(err)
		stop(stores...)
		startAll(stores...)
		results, err := c.AllocMany(t.Context(), requests)
		n.must(err)
		for _, r := range results {
			if !r.Replayed {
				t.Errorf("%v: its request ID was lost in a restart of the stores", r.Key)
			}
		}
	})
}

func TestSingleNodeSkipsNoNumbersAcrossRestarts(t *testing.T) {
	testenv.Slow(t)
	s := newShell(t)
	p := s.start("seqsvr run --data data --arena-dir shm" + freePorts)
	k := counters{s: s}
	next := func(after string) {
		c := s.dial(p.addr("listen"))
		defer c.Close()
		k.next(c, after)
	}
	next("the first start")
	s.run("seqsvr health --http "+p.addr("http"), "ready")
	s.fails(p.line, "in use")
	p.kill()
	p.start()
	next("a crash")
	stop(p)
	s.fails("seqsvr dev --data data"+freePorts, "belongs to seqsvr run")
	s.run("rm -r shm; mv data moved")
	p.line += " --data moved"
	p.start()
	next("a reboot and a move")
}

func TestNodeStartedOnLoopbackCanLaterBeJoinedOverNetwork(t *testing.T) {
	isolated(t, func(n *network) {
		const run = "seqsvr run --data /var/lib/seqsvr"
		first := n.start(on("10.0.0.1", run))
		awaitReady(first)
		n.run(on("10.0.0.1", "seqctl alloc 42"))
		n.run(on("10.0.0.1", "seqctl user add ops --role admin") + " > token")
		stop(first)
		n.fails(on("10.0.0.1", "seqsvr health"), "no answer")
		second := n.start(on("10.0.0.2", run+" --insecure --advertise-host 10.0.0.2 --node n2 --join 10.0.0.1"))
		n.eventually(on("10.0.0.2", "seqsvr health") + " 2>&1 | grep 'not ready'")
		first.line = on("10.0.0.1", run+" --insecure --advertise-host 10.0.0.1")
		third := n.start(on("10.0.0.3", run+" --insecure --advertise-host 10.0.0.3 --node n3 --join 10.0.0.2"))
		awaitReady(first.start(), second, third)
		stop(first)
		startAll(first)
		stop(second)
		n.run("seqctl --server 10.0.0.3:7100 --token-file token --timeout 30s -o json alloc 42", `"first":2,`)
	})
}

// advanceAll allocates once from each of the first uids, and expects the same number for all.
func advanceAll(s *shell, c *client.Client, uids uint64, want int64) {
	s.Helper()
	const batch = 5000
	for first := uint64(0); first < uids; first += batch {
		requests := make([]client.Request, batch)
		for i := range requests {
			requests[i] = client.Request{Key: client.UID(first + uint64(i)), N: 1}
		}
		ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
		results, err := c.AllocMany(ctx, requests)
		cancel()
		s.must(err)
		for _, r := range results {
			if r.First != want {
				s.Fatalf("%v got %d, want %d", r.Key, r.First, want)
			}
		}
	}
}

// storeOperations returns the operations that the running processes have committed as leaders.
func storeOperations(n *network) (sum float64) {
	n.Helper()
	for i := range n.nodes {
		metrics := n.run(fmt.Sprintf("curl -s 10.0.0.%d:7180/metrics", i+1))
		_, line, found := strings.Cut(metrics, "\nseqsvr_store_operations_total ")
		if !found {
			n.Fatalf("node %d has no count of operations", i+1)
		}
		var count float64
		_, err := fmt.Sscan(line, &count)
		n.must(err)
		sum += count
	}
	return sum
}

func TestStopsWithMillionsOfKeysSkipNothingAndWriteNoKey(t *testing.T) {
	testenv.Long(t)
	const uids = 3_000_000
	newSerialShell(t).isolate(func(n *network) {
		for i := 1; i <= 3; i++ {
			n.nodes = append(n.nodes, n.start(on(fmt.Sprint("10.0.0.", i), fmt.Sprintf(
				"seqsvr run --insecure --data /var/lib/seqsvr --node n%d --peers n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3", i))))
		}
		awaitReady(n.nodes...)
		c := n.dial(allNodes)
		n.awaitOwners(c, 3)
		advanceAll(n.shell, c, uids, 1)

		stop(n.nodes...)
		n.run("rm -f */shm/*")
		startAll(n.nodes...)
		advanceAll(n.shell, c, uids, 2)
		if ops := storeOperations(n); ops > uids/100 {
			t.Errorf("%v store operations since the restart of all nodes", ops)
		}

		for _, p := range n.nodes {
			stop(p)
			startAll(p)
		}
		advanceAll(n.shell, c, uids, 3)
		if ops := storeOperations(n); ops > uids/100 {
			t.Errorf("%v store operations since the rolling restart", ops)
		}
	})
}
