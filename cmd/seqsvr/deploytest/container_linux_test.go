package deploytest_test

import (
	"strings"
	"testing"
)

const (
	// limitOf1GiB shows that limit to a node, with either version of cgroups.
	limitOf1GiB = "cd /sys/fs && mount -t tmpfs none cgroup && mkdir cgroup/memory && " +
		"echo 1073741824 | tee cgroup/memory.max cgroup/memory/memory.limit_in_bytes"
	showRuntimeLimit = `curl -s 127.0.0.1:7180/metrics | awk '$1 == "go_gc_gomemlimit_bytes" { print "limit", $2 / 2^20, "MB" }'`
)

func TestNodeLimitsItsRuntimeToWhatTheContainerLeaves(t *testing.T) {
	isolated(t, func(n *network) {
		n.run(limitOf1GiB)
		const warning = "may run out of memory under load: raise its limit"
		for _, c := range []struct {
			wrapper, flags, wantMB string
			warns                  bool
		}{
			{"", "--arena-max-mb 64", "840", false},
			{"env GOMEMLIMIT=700MiB", "--arena-max-mb 64", "700", false},
			{"", "--arena-max-mb 900", "828", true},
		} {
			node := n.startAlone(c.wrapper, c.flags)
			n.run(showRuntimeLimit, "limit "+c.wantMB+" MB")
			if strings.Contains(node.Log(), warning) != c.warns {
				n.Errorf("with %s, want a warning: %t", c.flags, c.warns)
			}
			stop(node)
		}
	})
}

func TestNodeFollowsAResizeOfItsContainer(t *testing.T) {
	isolated(t, func(n *network) {
		n.run(limitOf1GiB)
		n.startAlone("", "--arena-max-mb 64")
		n.run("cd /sys/fs/cgroup && echo 2147483648 | tee memory.max memory/memory.limit_in_bytes")
		n.eventually(showRuntimeLimit + " | grep 'limit 1800 MB'")
	})
}

func TestAllocSvrLimitsItsRuntimeToWhatTheContainerLeaves(t *testing.T) {
	isolated(t, func(n *network) {
		n.run(limitOf1GiB + " && mount -t tmpfs none /dev/shm")
		store := n.start("storesvr --node s1 --data s1 --bootstrap --peers s1=127.0.0.1:7120/127.0.0.1:7110")
		alloc := n.start("allocsvr --node a1 --stores 127.0.0.1:7110 --http-listen 127.0.0.1:7180 --arena-max-mb 64")
		awaitReady(alloc)
		n.run(showRuntimeLimit, "limit 840 MB")
		stop(alloc)
		stop(store)
	})
}
