package deploytest_test

import (
	"strings"
	"testing"
)

func TestNodeLimitsItsRuntimeToWhatTheContainerLeaves(t *testing.T) {
	isolated(t, func(n *network) {
		// The node sees a limit of 1 GiB with either version of cgroups.
		n.run("cd /sys/fs && mount -t tmpfs none cgroup && mkdir cgroup/memory && " +
			"echo 1073741824 | tee cgroup/memory.max cgroup/memory/memory.limit_in_bytes")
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
			n.run(`curl -s 127.0.0.1:7180/metrics | awk '$1 == "go_gc_gomemlimit_bytes" { print "limit", $2 / 2^20, "MB" }'`, "limit "+c.wantMB+" MB")
			if strings.Contains(node.log.String(), warning) != c.warns {
				n.Errorf("with %s, want a warning: %t", c.flags, c.warns)
			}
			stop(node)
		}
	})
}
