package deploytest_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/node/config"
)

// The tests of advice provoke a refusal or a warning, take the step that it names, and check that uid 7 is
// served without a repeat. This file has their helpers.

// issued is the last number of uid 7 before the trouble. It is far above the default margin, so that a margin
// cannot hide lost data.
const issued = 5_000_000_000

// eachIsolated runs each case in a network of its own.
func eachIsolated(t *testing.T, cases map[string]func(*network)) {
	t.Parallel()
	for name, body := range cases {
		t.Run(name, func(t *testing.T) { isolated(t, body) })
	}
}

// find returns the last group of a pattern that the text must match.
func (s *shell) find(text, pattern string) string {
	s.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		s.Fatalf("no %q in\n%s", pattern, text)
	}
	return m[len(m)-1]
}

// advice runs a command that must fail, and finds the pattern in its output.
func (s *shell) advice(script, pattern string) string {
	s.Helper()
	out, err := s.try(script)
	if err == nil {
		s.Fatalf("%s was not refused:\n%s", script, out)
	}
	return s.find(out, pattern)
}

// runWithoutLowMargin runs a command whose margin must not be below the default.
func (s *shell) runWithoutLowMargin(script string) {
	s.Helper()
	if out := s.run(script); strings.Contains(out, "below the default") {
		s.Fatalf("%s:\n%s", script, out)
	}
}

// logged waits for a pattern in the log, and returns its last group.
func (p *process) logged(pattern string) string {
	p.s.Helper()
	p.s.await(pattern, func() bool { return regexp.MustCompile(pattern).MatchString(p.Log()) })
	return p.s.find(p.Log(), pattern)
}

// checksums describes the files in some directories, whatever these are called.
func (s *shell) checksums(dirs string) string {
	return s.run("for dir in " + dirs + "; do (cd $dir; find . -type f | sort | xargs cksum); done")
}

// asCommand completes a seqctl command from a message with the first machine's address.
func asCommand(advised string) string { return strings.Replace(advised, "seqctl ", ctlAt(1), 1) }

// serve starts n1, and waits until it serves.
func (n *network) serve(flags string) *process {
	p := n.start(plain(1, "n1", flags))
	awaitReady(p)
	return p
}

// startClosed starts n1, and waits until its Set is closed.
func (n *network) startClosed(flags string) *process {
	p := n.start(plain(1, "n1", flags))
	n.awaitClosed()
	return p
}

// startEmpty starts n1 without data and without a permit, so that its Set is closed.
func (n *network) startEmpty() *process {
	p := n.startOnly(plain(1, "n1", "--peers n1=10.0.0.1"))
	n.awaitClosed()
	return p
}

// recoverFirst returns the command that recovers n1.
func recoverFirst(flags string) string { return recoverLine(&process{line: plain(1, "n1", "")}, flags) }

func (n *network) awaitClosed() { n.eventually(ctlAt(1) + "status | grep 'is closed'") }

// expectNext checks the next number of uid 7 at the first machine.
func (n *network) expectNext(want int64) {
	n.Helper()
	if got := n.expectAbove(0, 1); got != want {
		n.Fatalf("uid 7 got %d, want %d", got, want)
	}
}

// lostSet returns the data of a Set that has issued numbers.
func lostSet() *backuptest.Set {
	set := backuptest.New(config.DefaultCluster, "lost")
	set.Genesis.Sections = 1024 // A recovered node must have the configured number.
	set.Sections = slices.Repeat(set.Sections[:1], int(set.Genesis.Sections))
	set.UIDs[7] = issued
	return set
}

// save writes a backup of the given age.
func (s *shell) save(name string, set *backuptest.Set, age time.Duration) {
	path := filepath.Join(s.dir, name)
	s.must(os.MkdirAll(filepath.Dir(path), 0o755))
	s.must(os.WriteFile(path, set.Backup(time.Now().Add(-age)), 0o600))
}
