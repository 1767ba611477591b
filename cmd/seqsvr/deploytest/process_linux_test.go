// Package deploytest_test runs the real binaries as an operator would.
package deploytest_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// waitTimeout bounds every wait, only to keep a failing test from hanging.
const waitTimeout = time.Minute

func TestMain(m *testing.M) {
	defer testenv.RemoveBinaries()
	m.Run()
}

type shell struct {
	*testing.T
	bin, dir string
	// settings are environment variables for every command.
	settings []string
	prelude  string
}

func newShell(t *testing.T) *shell {
	testenv.Slow(t)
	t.Parallel()
	return newSerialShell(t)
}

// newSerialShell is for a test that keeps the processors busy, and so must not run beside the others.
func newSerialShell(t *testing.T) *shell {
	return &shell{
		T:        t,
		bin:      testenv.Binaries(t, "seqsvr", "seqctl", "storesvr", "allocsvr"),
		dir:      t.TempDir(),
		settings: []string{"SEQ_LEASE_TTL=" + cluster.LeaseTTL.String()},
	}
}

func (s *shell) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *shell) read(name string) string {
	s.Helper()
	b, err := os.ReadFile(filepath.Join(s.dir, name))
	s.must(err)
	return strings.TrimSpace(string(b))
}

func (s *shell) command(script string) *exec.Cmd {
	cmd := exec.CommandContext(s.Context(), "sh", "-ec", s.prelude+script)
	cmd.Dir, cmd.Env = s.dir, append([]string{"PATH=" + s.bin + ":" + os.Getenv("PATH")}, s.settings...)
	return cmd
}

func (s *shell) try(script string) (string, error) {
	out, err := s.command(script).CombinedOutput()
	return string(out), err
}

func (s *shell) run(script string, want ...string) string {
	s.Helper()
	out, err := s.try(script)
	if err != nil {
		s.Fatalf("%s: %v\n%s", script, err, out)
	}
	for _, w := range want {
		if !strings.Contains(out, w) {
			s.Fatalf("%s: no %q in\n%s", script, w, out)
		}
	}
	return out
}

func (s *shell) fails(script, want string) {
	s.Helper()
	if out, err := s.try(script); err == nil || !strings.Contains(out, want) {
		s.Fatalf("%s: want a failure with %q, got %v\n%s", script, want, err, out)
	}
}

func (s *shell) await(what string, done func() bool) {
	s.Helper()
	testenv.Eventually(s, waitTimeout, what, done)
}

func (s *shell) eventually(script string) {
	s.Helper()
	testenv.EventuallySucceeds(s, waitTimeout, func() error {
		if out, err := s.try(script); err != nil {
			return fmt.Errorf("%s: %w\n%s", script, err, out)
		}
		return nil
	})
}

type process struct {
	*child.Process
	s    *shell
	line string
}

// server matches the command of a server that has a store.
var server = regexp.MustCompile(`\b(seqsvr) run |\b(storesvr) `)

// createLine returns the create command with the settings of a server's command line.
func createLine(line string) string { return server.ReplaceAllString(line, "$1$2 create ") }

// start starts a process. It first tries the create command of a server, which is refused unless the
// node is new. A restart with process.start does not.
func (s *shell) start(line string) *process {
	if server.MatchString(line) {
		_, _ = s.try(createLine(line))
	}
	return s.startOnly(line)
}

func (s *shell) startOnly(line string) *process {
	p := &process{Process: child.For(s, line), s: s, line: line}
	return p.start()
}

func (p *process) start() *process {
	cmd := p.s.command("exec " + p.line)
	// Linux shares the processors among sessions. In one session, all nodes together would get one process's share.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	p.s.must(p.Start(cmd))
	return p
}

func (p *process) kill() { _ = p.Kill() }

func killAll(all ...*process) {
	for _, p := range all {
		p.kill()
	}
}

// exitCode waits until the process has ended.
func (p *process) exitCode() int {
	_ = p.Wait(context.Background())
	return p.Cmd().ProcessState.ExitCode()
}

func awaitReady(all ...*process) {
	for _, p := range all {
		p.s.Helper()
		p.s.must(p.WaitReady(p.s.Context()))
	}
}

// stop sends SIGTERM to all processes at once, and checks that each exits with status 0.
func stop(all ...*process) {
	for _, p := range all {
		p.s.must(p.Signal(syscall.SIGTERM))
	}
	for _, p := range all {
		p.s.must(p.Wait(p.s.Context()))
	}
}
