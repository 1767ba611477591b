package deploytest_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// lacksOutput returns an error unless each shown line is a line of out. The width of spaces does not
// matter, and "…" matches anything.
func lacksOutput(out, shown string) error {
	for line := range strings.Lines(shown) {
		pattern := strings.ReplaceAll(strings.Join(strings.Fields(regexp.QuoteMeta(line)), " +"), "…", ".+")
		if !regexp.MustCompile("(?m)^" + pattern + "$").MatchString(out) {
			return fmt.Errorf("no line %q in\n%s", line, out)
		}
	}
	return nil
}

// followConsole runs the commands of a console block, and compares their output with the page's.
func (s *shell) followConsole(block string) {
	s.Helper()
	// These commands change nothing. They may run before a prefetch or a rebalancing has ended.
	observes := regexp.MustCompile(`^seqctl (route|watch|set list)`)
	for _, step := range strings.Split("\n"+block, "\n$ ")[1:] {
		command, shown, _ := strings.Cut(step, "\n")
		check := func() error { return lacksOutput(s.run(command), shown) }
		if observes.MatchString(command) {
			testenv.EventuallySucceeds(s, waitTimeout, check)
		} else {
			s.must(check())
		}
	}
}

func TestTourShowsWhatItsPageSays(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "curl")
	s := newShell(t)
	s.bin = testenv.Binaries(t, "seqsvr", "seqctl", "storesvr", "allocsvr", "seqbench", "seqchaos")
	s.isolate(func(n *network) {
		n.run("mount -t tmpfs none /dev/shm")
		n.settings = []string{"TMPDIR=" + n.dir}
		p := n.openPage("docs/start/tour.md")
		dev := n.startOnly(p.next())
		awaitReady(dev)
		n.followConsole(p.next()) // max_seq
		n.followConsole(p.next()) // the route table
		// Either AllocSvr may own the key, so the page must not rely on the one at the default address.
		servers := n.run("{\n" + p.next() + "\n} >/dev/null; printenv SEQ_SERVER")
		n.settings = append(n.settings, "SEQ_SERVER="+strings.TrimSpace(servers))
		n.followConsole(p.next()) // the gap
		n.followConsole(p.next()) // the migration
		stop(dev)
		n.followConsole(p.next())
	})
}
