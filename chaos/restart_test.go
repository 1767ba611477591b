package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// binaryLinks is a directory with one symbolic link per node, which points to the binary that the
// node runs.
type binaryLinks struct {
	t   *testing.T
	dir string
}

func (in binaryLinks) link(node string) string { return filepath.Join(in.dir, node) }

func (in binaryLinks) install(node, path string) {
	in.t.Helper()
	next := in.link(node) + ".next"
	must(in.t, os.Symlink(path, next))
	must(in.t, os.Rename(next, in.link(node)))
}

func (in binaryLinks) copyOf(path, name string) string {
	in.t.Helper()
	content, err := os.ReadFile(path)
	must(in.t, err)
	to := filepath.Join(in.dir, name)
	must(in.t, os.WriteFile(to, content, 0o755))
	return to
}

// startUpgradable starts a cluster whose AllocSvrs are launched through symbolic links, so that a
// test can swap their binaries.
func startUpgradable(t *testing.T) (*fleet, binaryLinks) {
	in := binaryLinks{t, t.TempDir()}
	old := testenv.Binary(t, "allocsvr")
	return startProcesses(t, cluster.ProcessOptions{LeaseTTL: productionLease, Stores: 3, Allocs: 3, Redis: true, Wrap: func(node string, argv []string) []string {
		if strings.HasPrefix(node, "a") {
			in.install(node, old)
			argv[0] = in.link(node)
		}
		return argv
	}}), in
}

func executableOf(t *testing.T, p *cluster.Process) string {
	t.Helper()
	exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", p.PID()))
	must(t, err)
	return exe
}

func (f *fleet) restart(t *testing.T, node string) (rep *seqpb.RestartReply, err error) {
	err = f.admin(func(c *rpc.AdminConn) (*seqpb.Refusal, error) {
		var err error
		rep, err = c.Restart(t.Context(), &seqpb.RestartRequest{Node: node})
		return rep.GetRefusal(), err
	})
	return rep, err
}

// restartInPlace restarts a node, and checks that it keeps its process ID and sections and runs the
// given binary.
func (s *stage) restartInPlace(p *cluster.Process, next string) {
	t, pid := s.t, p.PID()
	s.planned("restart", p.ID, func() {
		rep, err := s.f.restart(t, p.ID)
		must(t, err)
		t.Logf("%s: served nobody for %d ms", p.ID, rep.Ms)
		if rep.Moved+rep.Lost > 0 {
			t.Errorf("%s: %d sections moved, %d lost", p.ID, rep.Moved, rep.Lost)
		}
	})
	if p.PID() != pid || executableOf(t, p) != next {
		t.Errorf("%s: process %d runs %s, want process %d with %s", p.ID, p.PID(), executableOf(t, p), pid, next)
	}
	pause(t, calm)
}

func TestRestartInPlaceLosesNoNumbersAndFailsNoCalls(t *testing.T) {
	testenv.Long(t)
	f, in := startUpgradable(t)
	next := in.copyOf(testenv.Binary(t, "allocsvr"), "next")
	c := clients{targets: f.targets(t, 8), keys: 100, rate: 100, timeout: 10 * time.Second}
	h := f.underLoad(t, c, func(s *stage) {
		for _, p := range f.p.Allocs {
			in.install(p.ID, next)
			s.restartInPlace(p, next)
		}
		a1, a2, a3 := f.p.Allocs[0], f.p.Allocs[1], f.p.Allocs[2]
		s.restartWithBrokenBinary(in, a1)
		s.restartWithNewArena(a2)
		s.restartTwiceAtOnce(a3)
		s.restartDuringDrain(a1)
	})
	lossless(t, checkHistory(t, h, check.Options{}))
	logLatencies(t, h)
}

// restartWithBrokenBinary checks that a node keeps running its old binary if the new one cannot
// start.
func (s *stage) restartWithBrokenBinary(in binaryLinks, p *cluster.Process) {
	t, pid, was := s.t, p.PID(), executableOf(s.t, p)
	no := filepath.Join(in.dir, "no-program")
	must(t, os.WriteFile(no, []byte("no program"), 0o755))
	for _, unfit := range []string{no, filepath.Join(in.dir, "nothing"), "/bin/false"} {
		in.install(p.ID, unfit)
		s.planned("refused restart", p.ID, func() {
			if _, err := s.f.restart(t, p.ID); err == nil || !strings.Contains(err.Error(), "the old binary is still running") {
				t.Errorf("with %s: %v", unfit, err)
			}
		})
	}
	if p.PID() != pid || executableOf(t, p) != was {
		t.Errorf("%s: process %d runs %s, want process %d with %s", p.ID, p.PID(), executableOf(t, p), pid, was)
	}
	in.install(p.ID, was)
}

// restartWithNewArena restarts a node with a different shared-memory file. The node must first hand
// all its sections to other nodes.
func (s *stage) restartWithNewArena(p *cluster.Process) {
	t := s.t
	must(t, p.Configure("arena", p.ArenaPath+"-2"))
	s.planned("restart empty", p.ID, func() {
		rep, err := s.f.restart(t, p.ID)
		must(t, err)
		t.Logf("%s: back after %d ms", p.ID, rep.Ms)
		if rep.Moved == 0 || rep.Lost > 0 {
			t.Errorf("%s: %d sections moved, %d lost, want all moved and none lost", p.ID, rep.Moved, rep.Lost)
		}
	})
}

// restartTwiceAtOnce sends two concurrent restart requests. One must succeed. The other must
// succeed too, or fail because the node has already restarted.
func (s *stage) restartTwiceAtOnce(p *cluster.Process) {
	t := s.t
	s.planned("restart twice", p.ID, func() {
		var errs [2]error
		var askers sync.WaitGroup
		for i := range errs {
			askers.Go(func() { _, errs[i] = s.f.restart(t, p.ID) })
		}
		askers.Wait()
		for i, err := range errs {
			if err != nil && (errs[1-i] != nil || !strings.Contains(err.Error(), "restarted already")) {
				t.Error(err)
			}
		}
	})
}

// restartDuringDrain checks that a node that restarts during a drain continues to release its
// sections.
func (s *stage) restartDuringDrain(p *cluster.Process) {
	t := s.t
	s.planned("restart in a drain", p.ID, func() {
		var drain sync.WaitGroup
		drain.Go(func() { s.drain(p.ID) })
		s.until("the drain has begun", func(set *seqpb.SetStatus) bool { return set.Moving > 0 || share(set, p.ID) == 0 })
		rep, err := s.f.restart(t, p.ID)
		if err != nil || rep.Lost > 0 {
			t.Errorf("%v, %v", rep, err)
		}
		drain.Wait()
	})
	must(t, s.f.Undrain(s.ctx, p.ID))
}
