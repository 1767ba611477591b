package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// While the stores or their disks are failing, every call for a key in an AllocSvr's memory must
// succeed. Any other call must return a correct number or an error by its deadline. A store whose
// disk has failed must exit with an explanation.
func TestStoreFaultsFailNoCallsForKeysInMemory(t *testing.T) {
	testenv.Long(t)
	dir := cluster.MemoryDir(t)
	delay := func(node string) string { return filepath.Join(dir, node+".delay") }
	f := startProcesses(t, cluster.ProcessOptions{
		LeaseTTL: productionLease, Dir: dir, Stores: 3, Allocs: 2,
		Settings: func(node string) map[string]string {
			if strings.HasPrefix(node, "s") {
				return map[string]string{"test_log_delay": delay(node)}
			}
			return nil
		},
	})
	// Allocate single numbers, slowly enough that no key exhausts its reserved range and has to
	// wait for the stores.
	c := clients{targets: f.targets(t, 4), keys: 40, rate: 100, mix: load.Mix{Alloc: 9, AllocMany: 1}, timeout: 10 * time.Second}
	run := func(name string, act func(*stage)) {
		t.Run(name, func(t *testing.T) {
			h := f.underLoad(t, c, func(s *stage) { during(1, func(int) { act(s) }) })
			lossless(t, checkHistory(t, h, check.Options{}))
			logLatencies(t, h)
		})
	}
	run("a leader is killed", func(s *stage) { s.killStore("kill-leader", s.leader()) })
	run("a follower is killed", func(s *stage) { s.killStore("kill-follower", s.follower()) })
	run("a follower comes back with an old disk", func(s *stage) { s.oldDisk(s.follower()) })
	if long() == 1 {
		run("a follower's disk is slow by 2 s", func(s *stage) { s.slowDisk("slow-follower", s.follower(), delay) })
	}
	run("the leader's disk is slow by 2 s", func(s *stage) { s.slowDisk("slow-leader", s.leader(), delay) })
	run("a follower's log is damaged in the middle", func(s *stage) { s.damagedLog(s.follower()) })
}

func (s *stage) leader() *cluster.Process {
	s.t.Helper()
	id, err := s.f.LeaderOf(s.ctx, "s1")
	must(s.t, err)
	return s.f.process(id)
}

func (s *stage) follower() *cluster.Process {
	s.t.Helper()
	leader := s.leader()
	for _, p := range s.f.p.Stores {
		if p != leader && p.Running() {
			return p
		}
	}
	s.t.Fatal("no follower")
	return nil
}

// cold allocates from a new key, which the AllocSvr cannot do without the stores. The call must
// return the number 1 or an error within the given time.
func (s *stage) cold(budget time.Duration) (outcome string) {
	s.t.Helper()
	_, keys := freshKeys(1)
	key := keys[0]
	ctx, cancel := context.WithTimeout(s.ctx, budget)
	defer cancel()
	begin := time.Now()
	r, err := s.f.client.Alloc(ctx, load.Key(key))
	took := time.Since(begin)
	if took > budget+time.Second {
		s.t.Errorf("a cold key kept its caller for %v, who had %v", took, budget)
	}
	if err == nil && (r.First != 1 || r.Discontinuity != nil) {
		s.t.Errorf("cold key %s: got %+v", key, r)
	}
	outcome = "served"
	if err != nil {
		outcome = err.Error()
	}
	return fmt.Sprintf("%s after %v", outcome, took.Round(time.Millisecond))
}

func (s *stage) killStore(name string, p *cluster.Process) {
	t := s.t
	s.inject(history.Fault{Name: name, Node: p.ID}, func() {
		must(t, p.Kill())
		t.Logf("a cold key meanwhile: %s", s.cold(5*time.Second))
		pause(t, time.Second)
		must(t, p.StartReady(s.ctx))
	})
}

// oldDisk restarts a store from an old copy of its directory. The store must catch up from the
// leader's log.
func (s *stage) oldDisk(p *cluster.Process) {
	t := s.t
	s.inject(history.Fault{Name: "old-disk", Node: p.ID}, func() {
		must(t, p.Term(s.ctx))
		old := p.DataDir + ".old"
		must(t, os.RemoveAll(old))
		must(t, os.CopyFS(old, os.DirFS(p.DataDir)))
		must(t, p.StartReady(s.ctx))
		for range 20 {
			s.cold(5 * time.Second) // each new key causes a Raft commit
		}
		must(t, p.Kill())
		must(t, p.RemoveData())
		must(t, os.Rename(old, p.DataDir))
		must(t, p.StartReady(s.ctx))
		s.f.caughtUp(t, p)
	})
	// The restored store must count toward the quorum again when another store is killed.
	other := s.leader()
	if other == p {
		other = s.follower()
	}
	s.killStore("kill-other", other)
}

func (f *fleet) caughtUp(t *testing.T, p *cluster.Process) {
	t.Helper()
	f.until(t, p.ID+" has caught up", func(set *seqpb.SetStatus) bool {
		var leader, own uint64
		for _, st := range set.Stores {
			if st.Role == "leader" {
				leader = st.Applied
			}
			if st.Id == p.ID {
				own = st.Applied
			}
		}
		return leader > 0 && own >= leader
	})
}

func (s *stage) slowDisk(name string, p *cluster.Process, delay func(string) string) {
	t := s.t
	file := delay(p.ID)
	t.Cleanup(func() { _ = os.Remove(file) })
	s.inject(history.Fault{Name: name, Node: p.ID}, func() {
		must(t, os.WriteFile(file, []byte("2s"), 0o644))
		for range 3 {
			t.Logf("a cold key meanwhile: %s", s.cold(5*time.Second))
			pause(t, time.Second)
		}
		must(t, os.Remove(file))
	})
	s.f.caughtUp(t, p)
}

// damagedLog flips bits in the Raft log of a stopped store. The store must refuse to start and
// leave the file unchanged, while the others keep serving.
func (s *stage) damagedLog(p *cluster.Process) {
	t := s.t
	file := filepath.Join(p.DataDir, "raft.db")
	s.inject(history.Fault{Name: "damaged-log", Node: p.ID}, func() {
		must(t, p.Kill())
		good, err := os.ReadFile(file)
		must(t, err)
		// Corrupt the log entry that holds an AllocSvr's address. Change every occurrence of the
		// address, because some may be in unused parts of the file.
		addr := []byte(s.f.p.Allocs[0].RPCAddr)
		other := bytes.Clone(addr)
		other[len(other)-1] ^= 1
		bad := bytes.ReplaceAll(good, addr, other)
		if bytes.Equal(bad, good) {
			t.Fatal("found no entry to damage")
		}
		must(t, os.WriteFile(file, bad, 0o600))

		for range 2 { // the first start must not repair or reset the log
			must(t, p.Start())
			s.wantFatalExit(p, "raft.db is corrupt")
		}
		after, err := os.ReadFile(file)
		must(t, err)
		if len(after) < len(bad) || !bytes.Contains(after, other) {
			t.Error("the damaged log was replaced")
		}
		t.Logf("a cold key meanwhile: %s", s.cold(5*time.Second))

		// Recover as the error message instructs.
		must(t, p.RemoveData())
		must(t, p.StartReady(s.ctx))
		s.f.caughtUp(t, p)
	})
}

// wantFatalExit waits for a process to exit with status 1 and checks that its last log line
// contains word.
func (s *stage) wantFatalExit(p *cluster.Process, word string) {
	t := s.t
	t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 30*time.Second)
	defer cancel()
	err := p.Wait(ctx)
	if err == nil || ctx.Err() != nil {
		t.Fatalf("%s did not end with a failure: %v", p.ID, err)
	}
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Errorf("%s ended with %v, want exit status 1", p.ID, err)
	}
	log, rerr := os.ReadFile(p.LogPath)
	must(t, rerr)
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	last := lines[len(lines)-1]
	t.Logf("%s ended (%v): %s", p.ID, err, last)
	if !strings.Contains(last, word) {
		t.Errorf("its last line does not say %q", word)
	}
}

// lead restarts the current leader repeatedly until the given store is the leader (if want is true)
// or a follower (if want is false).
func (f *fleet) lead(t *testing.T, p *cluster.Process, want bool) {
	t.Helper()
	for range 20 {
		leader, err := f.LeaderOf(t.Context(), "s1")
		must(t, err)
		if (leader == p.ID) == want {
			return
		}
		l := f.process(leader)
		must(t, l.Term(t.Context()))
		must(t, l.StartReady(t.Context()))
	}
	t.Fatalf("leadership of %s: want %v, and cannot bring it about", p.ID, want)
}
