package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestStatusReportsFaults(t *testing.T) {
	testenv.Long(t)
	p := startProcesses(t, ProcessOptions{LeaseTTL: lease.DefaultTTL})
	a1, a2 := p.Allocs[0], p.Allocs[1]
	ok := func(err error) {
		t.Helper()
		must(t, err)
	}
	// Repeat a seqctl command until its exit status and output match, or the timeout expires.
	expect := func(patience time.Duration, args string, code int, pattern string) {
		t.Helper()
		testenv.EventuallySucceeds(t, patience, func() error {
			cmd := exec.CommandContext(t.Context(), testenv.Binary(t, "seqctl"), strings.Fields("--server "+a1.RPCAddr+" "+args)...)
			out, err := cmd.CombinedOutput()
			if cmd.ProcessState.ExitCode() == code && regexp.MustCompile("(?s)"+pattern).Match(out) {
				return nil
			}
			return fmt.Errorf("seqctl %s: %v, want status %d and %q:\n%s", args, err, code, pattern, out)
		})
	}
	const once, soon = 0, time.Minute
	expect(soon, "status --check", 0, "a2")
	expect(soon, "version -o json", 0, `"client":"\w(.*"version":"\w){5}`)

	ok(a2.Kill())
	expect(soon, "status --check", 1, "AllocSvr a2 at .* is lost.*remove-alloc a2")
	leader, err := p.Leader(t.Context())
	ok(err)
	ok(leader.Kill())
	expect(soon, "status -o json", 0, `"role":"leader".*"kind":"store_unreachable".*"kind":"alloc_lost","node":"a2"`)
	ok(leader.StartReady(t.Context()))
	ok(a2.StartReady(t.Context()))
	expect(soon, "rebalance", 0, "")
	expect(soon, "status --check", 0, "a2")
	expect(once, "nodes remove-alloc a2", 1, "no lost AllocSvr")
	ok(a2.Kill())
	expect(soon, "nodes", 0, `a2 [^\n]* lost`)
	expect(once, "nodes remove-alloc a2", 0, "a2 removed")
	expect(soon, "status --check", 0, "a1")

	expect(once, "alloc 77 -o json", 0, `"first":1,`)
	for _, next := range []string{"2", "3"} {
		ok(os.Remove(a1.ArenaPath))
		expect(soon, "status --check", 1, "arena file of a1 was deleted")
		expect(once, "restart a1 -o json", 0, `"lost":0`)
		expect(soon, "status --check", 0, "a1")
		expect(once, "alloc 77 -o json", 0, `"first":`+next+",")
	}

	ok(p.Stores[0].Kill())
	ok(p.Stores[1].Kill())
	expect(soon, "status --check", 1, `no quorum: 2 of 3 stores are unreachable \(\w+1, \w+2\).*a1 [^\n]* unknown`)
	ok(p.Stores[2].Kill())
	expect(soon, "status --timeout 1s", 1, "no quorum: 3 of 3")
	ok(a1.Kill())
}
