package deploytest_test

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const manySets = 50

// startManySets starts Sets of one node each, with TLS and logins. Later commands use the generated admin/env, which
// lists all nodes.
func (n *network) startManySets() {
	n.settings = []string{"SEQ_LEASE_TTL=5s", "SEQ_RAFT_TIMEOUT=1s", "SEQ_STORE_MEMORY_MB=400"}
	n.startSetOfOne(1, "--chat")
	n.prelude = asAdmin
	awaitReady(n.nodes...)
	// Nodes that wait for their registration keep calling the first Set, so only a few start at a time.
	const atOnce = 7
	for first := 2; first <= manySets; first += atOnce {
		last := min(first+atOnce-1, manySets)
		for i := first; i <= last; i++ {
			n.startSetOfOne(i, fmt.Sprintf("--set s%d", i))
		}
		for i := first; i <= last; i++ {
			n.eventually(fmt.Sprintf("seqctl set create s%[1]d --stores 10.0.0.%[1]d:7110", i))
		}
	}
	awaitReady(n.nodes...)
}

func (n *network) startSetOfOne(i int, initFlags string) {
	if i > 4 { // The first machines exist already.
		n.addMachine(i)
	}
	host := fmt.Sprintf("10.0.0.%d", i)
	n.run(fmt.Sprintf("seqsvr init %s --nodes n%d=%s --out cluster", initFlags, i, host))
	n.nodes = append(n.nodes, n.start(on(host, fmt.Sprintf("seqsvr run --config cluster/n%d/seqsvr.yaml", i))))
}

// hashBound matches the bound of a range of hashes, which means nothing to a reader.
var hashBound = regexp.MustCompile(`[:-]\d{17,20}\b`)

// runBriefly runs a command that must succeed, and print at most so many lines.
func (n *network) runBriefly(command string, lines int, want ...string) string {
	n.Helper()
	began := time.Now()
	out := n.run("seqctl "+command, want...)
	n.Logf("%s: %d lines in %v", command, strings.Count(out, "\n"), time.Since(began).Round(100*time.Millisecond))
	if strings.Count(out, "\n") > lines || hashBound.MatchString(out) {
		n.Errorf("%s: want at most %d lines, and no bounds of hashes:\n%s", command, lines, out)
	}
	return out
}

// expectAnswersOrBlame runs commands while a Set is frozen. Each must either succeed within its timeout, or name that
// Set.
func (n *network) expectAnswersOrBlame(frozen int) {
	node := n.nodes[frozen-1]
	n.must(node.Signal(syscall.SIGSTOP))
	named := regexp.MustCompile(fmt.Sprintf(`(?i)\bset "?s%[1]d\b|\bs%[1]d\b.* unreachable`, frozen))
	commands := []string{
		"status", "status --check", "set list", "set status", "nodes", "version", "top", "space list", "lease",
		"rebalance --dry-run", "audit", "user list", fmt.Sprintf("user add during-%d --role read", frozen), "alloc 7",
		"set balance --space trial --dry-run", "backup backups/partial", "export --space trial --all",
	}
	results := make(chan string)
	// A few at a time, because each command that fails takes several timeouts.
	slots := make(chan struct{}, 3)
	for _, command := range commands {
		go func() {
			slots <- struct{}{}
			began := time.Now()
			out, err := n.try("seqctl " + command)
			took := time.Since(began).Round(100 * time.Millisecond)
			<-slots
			n.Logf("s%d frozen: %s: %v after %v", frozen, command, err, took)
			answered := err == nil && took <= 5*time.Second // the default of --timeout
			if passedCheck := err == nil && command == "status --check"; passedCheck || (!answered && !named.MatchString(out)) {
				results <- fmt.Sprintf("%s: %v after %v:\n%s", command, err, took, out)
				return
			}
			results <- ""
		}()
	}
	for range commands {
		if failure := <-results; failure != "" {
			n.Errorf("with s%d frozen, %s", frozen, failure)
		}
	}
	n.must(node.Signal(syscall.SIGCONT))
	n.eventually("seqctl status --check")
}

func TestFiftySetsAreOperatedLikeOne(t *testing.T) {
	testenv.Long(t)
	newSerialShell(t).isolate(func(n *network) {
		n.startManySets()
		n.run("mkdir backups; seqctl space add trial:name --exact; seqctl --space trial alloc $(seq -f name-%g 1000)")
		n.runBriefly("set balance --space trial --dry-run", 5, "49")
		n.runBriefly("set balance --space trial --yes", manySets/2, "keys moved")
		n.eventually("seqctl status --check")

		overview := n.runBriefly("status --check", manySets+12, "2% of trial")
		inOrder := regexp.MustCompile(`\ns1 .*\ns2 .*\n(?s:.*)\ns9 .*\ns10 `)
		if list := n.runBriefly("set list", manySets+1); !inOrder.MatchString(overview) || !inOrder.MatchString(list) {
			n.Errorf("the Sets are out of order:\n%s%s", overview, list)
		}
		n.runBriefly("status --set s17", 30, "set s17 ", "10.0.0.17:7110")
		n.runBriefly("version", 3, "and 47 more")
		n.runBriefly("audit --limit 20", 21, "2% of trial")
		n.runBriefly("user add app --role allocate --env app.env", 10)
		n.run("mkdir whole")
		n.runBriefly("backup whole/all", manySets)
		n.runBriefly("verify whole", manySets+12, "good: set s50")

		n.expectAnswersOrBlame(17)
		n.expectAnswersOrBlame(1)

		n.run("seqctl --space trial alloc name-1 -o json", `"first":2,`)
		n.runBriefly("space drop trial --yes --force", manySets/2, "has 1000 keys", "is dropped")
	})
}
