package chaos

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// upgradeRig is a cluster of two Sets in which each node has its own copy of its binary.
type upgradeRig struct {
	*cluster.Processes
	t                   *testing.T
	oldBin, newBin, dir string
}

func TestRollingUpgrade(t *testing.T) {
	oldBin := os.Getenv("SEQ_UPGRADE_FROM")
	if oldBin == "" {
		t.Skip("needs the binaries of a release: run scripts/rolling-upgrade")
	}
	newLoad := buildLoad(t)
	// The test clusters are mostly idle, so the upgrades run in parallel.
	t.Run("stores first, AllocSvrs restart in place", func(t *testing.T) {
		t.Parallel()
		r := startUpgradeRig(t, oldBin, nil)
		r.roll(slices.Concat(r.Stores, r.Allocs), newLoad, true)
	})
	t.Run("Set by Set, AllocSvrs first and drained", func(t *testing.T) {
		t.Parallel()
		r := startUpgradeRig(t, oldBin, nil)
		r.roll(slices.Concat(r.AllocsOf("s2"), r.StoresOf("s2"), r.AllocsOf("s1"), r.StoresOf("s1")), newLoad, false)
	})
}

// buildLoad builds the load generator with the current SDK.
func buildLoad(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "upgradeload")
	if out, err := exec.Command("go", "build", "-o", path, "./internal/upgradeload").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return path
}

func startUpgradeRig(t *testing.T, oldBin string, storeSettings map[string]string) *upgradeRig {
	r := &upgradeRig{t: t, oldBin: oldBin, newBin: testenv.Binaries(t, "storesvr", "allocsvr", "seqctl"), dir: t.TempDir()}
	var err error
	r.Processes, err = cluster.StartProcesses(t.Context(), cluster.ProcessOptions{
		Bin: oldBin, Dir: t.TempDir(), Sets: 2, Redis: true,
		LeaseTTL: 5 * time.Second, RaftTimeout: time.Second, // long timeouts, so that a busy disk causes no election
		Settings: func(node string) map[string]string {
			if strings.HasPrefix(node, "a") { // an AllocSvr
				return map[string]string{"redis_databases": redisDatabases}
			}
			return storeSettings
		},
		Wrap: func(node string, argv []string) []string {
			own := filepath.Join(r.dir, node)
			if _, err := os.Stat(own); err != nil {
				r.install(node, argv[0])
			}
			return append([]string{own}, argv[1:]...)
		},
	})
	must(t, err)
	t.Cleanup(func() {
		if r.Stop(); t.Failed() {
			r.Logs(t.Output(), 4<<10)
		}
	})
	return r
}

// install replaces a node's binary as a package manager does.
func (r *upgradeRig) install(node, binary string) {
	to := filepath.Join(r.dir, node)
	must(r.t, exec.Command("cp", binary, to+".new").Run())
	must(r.t, os.Rename(to+".new", to))
}

func (r *upgradeRig) seqctl(bin string, args ...string) string {
	r.t.Helper()
	return r.seqctlAt(r.Addrs(), bin, args...)
}

func (r *upgradeRig) storesOf(set string) (addrs []string) {
	for _, s := range r.Stores {
		if s.Set == set {
			addrs = append(addrs, s.RPCAddr)
		}
	}
	return addrs
}

func (r *upgradeRig) seqctlAt(servers []string, bin string, args ...string) string {
	r.t.Helper()
	args = append([]string{"--server", strings.Join(servers, ","), "--timeout", "60s", "--output", "json"}, args...)
	// The libraries of an old release print warnings if it is built with a newer Go.
	var stderr bytes.Buffer
	cmd := exec.Command(filepath.Join(bin, "seqctl"), args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("seqctl %v: %v\n%s%s", args, err, out, &stderr)
	}
	return string(out)
}

func (r *upgradeRig) upgraded() bool {
	return strings.Count(r.seqctl(r.newBin, "status"), fmt.Sprintf(`"cluster_version":%d`, state.MaxVersion)) == 2
}

// startLoad starts a load generator. The returned function stops it and returns its output.
func (r *upgradeRig) startLoad(generator string) func() string {
	var out bytes.Buffer
	cmd := exec.CommandContext(r.t.Context(), generator, r.Addrs()...)
	cmd.Stdout, cmd.Stderr = &out, os.Stderr
	stdin, err := cmd.StdinPipe()
	must(r.t, err)
	must(r.t, cmd.Start())
	return func() string {
		must(r.t, stdin.Close())
		if err := cmd.Wait(); err != nil || out.Len() == 0 {
			r.t.Fatalf("the load of %s failed: %v", generator, err)
		}
		return out.String()
	}
}

func (r *upgradeRig) roll(order []*cluster.Process, newLoad string, inPlace bool) {
	t, ctx := r.t, r.t.Context()
	// The previous release is at state.MinVersion.
	const sameVersion = state.MinVersion == state.MaxVersion
	stopOld, stopNew := r.startLoad(filepath.Join(r.oldBin, "upgradeload")), r.startLoad(newLoad)
	stopRedis := r.startRedisLoad()
	for i, m := range order {
		// Migrate a key range before each node's upgrade, using the old and the new seqctl in turn.
		r.seqctl([]string{r.oldBin, r.newBin}[i%2], "set", "move", "--yes", "--from", "s1", "--to", "s2", "--range", fmt.Sprintf("%d-%d", i*10000, (i+1)*10000))
		if !sameVersion && r.upgraded() {
			t.Fatalf("the cluster version was raised before %s was upgraded", m.ID)
		}
		if m == r.Stores[0] {
			r.checkRollBackBeforeRaise(m)
		}
		r.install(m.ID, filepath.Join(r.newBin, m.Program))
		if inPlace && m.Program == "allocsvr" {
			r.seqctlAt(r.storesOf(m.Set), r.newBin, "restart", m.ID)
		} else {
			must(t, m.Term(ctx))
			must(t, m.StartReady(ctx))
		}
		must(t, r.WaitReady(ctx))
		time.Sleep(time.Second)
	}
	testenv.Eventually(t, time.Minute, "both Sets have the newest cluster version", r.upgraded)
	r.checkRedisDatabases(stopRedis)
	if sameVersion {
		r.checkReleasedSeqctlBesideDroppedSpace()
		r.rollBack(r.Stores[0])
		r.rollBack(r.Allocs[0])
	} else {
		r.refusesDowngrade(r.Stores[0], "newer release")
		r.refusesDowngrade(r.Allocs[0], needsNewBinary)
	}
	checkContiguous(t, stopOld()+stopNew())
}

// checkReleasedSeqctl runs the old release's seqctl against the upgraded cluster.
func (r *upgradeRig) checkReleasedSeqctl() {
	file := filepath.Join(r.dir, "backup")
	for _, command := range []string{"status", "nodes", "set list", "space list", "user list", "audit", "current 1", "gaps 1", "backup " + file} {
		r.seqctl(r.oldBin, strings.Fields(command)...)
	}
	for _, bin := range []string{r.oldBin, r.newBin} {
		r.seqctl(bin, "verify", file+".s1")
		r.seqctl(bin, "verify", file+".s2")
	}
}

func (r *upgradeRig) expectRefusal(bin, text string, args ...string) {
	r.t.Helper()
	args = append([]string{"--server", strings.Join(r.Addrs(), ","), "--timeout", "60s"}, args...)
	out, err := exec.Command(filepath.Join(bin, "seqctl"), args...).CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte(text)) {
		r.t.Fatalf("seqctl %v: %v, want a refusal with %q\n%s", args, err, text, out)
	}
}

// checkReleasedSeqctlBesideDroppedSpace runs while the old release's SDK uses another space.
func (r *upgradeRig) checkReleasedSeqctlBesideDroppedSpace() {
	for _, command := range []string{
		"space add trial:name", "--space trial alloc a b c d",
		"--space trial set move --from s1 --to s2 --range 9000000000000000000- --yes", "space drop trial --force --yes",
	} {
		r.seqctl(r.newBin, strings.Fields(command)...)
	}
	r.checkReleasedSeqctl()
	r.expectRefusal(r.oldBin, "was dropped", "--space", "trial", "alloc", "a")
	r.expectRefusal(r.oldBin, "was dropped", "space", "add", "trial:name")
}

// rollBack restarts a node with the old binary, which must work unless the cluster version has risen.
func (r *upgradeRig) rollBack(m *cluster.Process) {
	t, ctx := r.t, r.t.Context()
	must(t, m.Term(ctx))
	r.install(m.ID, filepath.Join(r.oldBin, m.Program))
	must(t, m.StartReady(ctx))
	must(t, r.WaitReady(ctx))
}

// checkRollBackBeforeRaise lets a store write with the new binary, and then returns it to the old one.
func (r *upgradeRig) checkRollBackBeforeRaise(m *cluster.Process) {
	t, ctx := r.t, r.t.Context()
	r.install(m.ID, filepath.Join(r.newBin, m.Program))
	must(t, m.Term(ctx))
	must(t, m.StartReady(ctx))
	must(t, r.WaitReady(ctx))
	r.rollBack(m)
}

// checkReleasedToolsRefuse checks that the old seqctl cannot overlook the raft.wal of a stopped store.
func (r *upgradeRig) checkReleasedToolsRefuse(m *cluster.Process) {
	r.expectRefusal(r.oldBin, `format is "5"`, "verify", m.DataDir)
	r.expectRefusal(r.oldBin, `format is "5"`, "backup", "--data", m.DataDir, filepath.Join(r.dir, "stopped"))
	r.seqctl(r.newBin, "verify", m.DataDir)
}

func (r *upgradeRig) refusesDowngrade(m *cluster.Process, reason string) {
	t, ctx := r.t, r.t.Context()
	must(t, m.Term(ctx))
	must(t, os.Truncate(m.LogPath, 0))
	r.install(m.ID, filepath.Join(r.oldBin, m.Program))
	err := m.StartReady(ctx)
	if log, _ := os.ReadFile(m.LogPath); err == nil || !bytes.Contains(log, []byte(reason)) {
		t.Fatalf("downgrade of %s: %v\n%s", m.ID, err, log)
	}
}

func checkContiguous(t *testing.T, lines string) {
	issued := map[int][]int{}
	for line := range strings.Lines(lines) {
		var key, number int
		_, err := fmt.Sscan(line, &key, &number)
		must(t, err)
		issued[key] = append(issued[key], number)
	}
	for key, numbers := range issued {
		slices.Sort(numbers)
		for i, n := range numbers {
			if n != i+1 {
				t.Fatalf("key %d: %d follows %d", key, n, i)
			}
		}
	}
	t.Logf("%d calls on %d keys: no failure, duplicate or skipped number", strings.Count(lines, "\n"), len(issued))
}
