package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// olderRelease returns the binaries of a release below state.MinVersion.
func olderRelease(t *testing.T) string {
	bin := os.Getenv("SEQ_STOP_FROM")
	if bin == "" {
		t.Skip("needs the binaries of a release: run .ci/full upgrades")
	}
	return bin
}

const (
	belowMinVersion = "is at cluster version 9, and this release needs"
	needsNewBinary  = "upgrade its binary"
)

func TestFullStopUpgradeDuringAMigration(t *testing.T) {
	const keys = 1000
	// With such small chunks, the migration lasts long enough to be interrupted.
	r := startUpgradeRig(t, olderRelease(t), map[string]string{"part_keys": "4"})
	ctx := t.Context()
	r.seqctl(r.oldBin, "space", "add", "orders:name:exact")
	var all []client.Key
	for i := range keys / 2 {
		all = append(all, client.UID(uint64(i)*1000), client.Name("orders", fmt.Sprint("order:", i)))
	}
	// Each round takes the next number of every key, so it finds any repeated or skipped one.
	round := int64(0)
	allocate := func() {
		t.Helper()
		round++
		c, err := client.Dial(ctx, r.Addrs())
		must(t, err)
		defer c.Close()
		var callers sync.WaitGroup
		for part := range slices.Chunk(all, keys/20) {
			callers.Go(func() {
				for _, key := range part {
					if got, err := c.Alloc(ctx, key); err != nil || got.First != round {
						t.Errorf("key %v: got %d (%v), want %d", key, got.First, err, round)
						return
					}
				}
			})
		}
		if callers.Wait(); t.Failed() {
			t.FailNow()
		}
	}
	allocate()
	// The command waits for the migration, which goes on without it.
	move := exec.CommandContext(ctx, filepath.Join(r.oldBin, "seqctl"), "--server", r.Addrs()[0], "set", "move", "--yes", "--all", "--from", "s1", "--to", "s2")
	must(t, move.Start())
	testenv.Eventually(t, time.Minute, "the first keys have moved", func() bool { return r.migration(r.oldBin).Keys > 0 })
	must(t, move.Process.Kill())
	_ = move.Wait()
	allocate()
	before := r.migration(r.oldBin)
	if before.State == "done" {
		t.Fatal("the migration ended before the stop")
	}

	for _, tier := range [][]*cluster.Process{r.Allocs, r.Stores} {
		var stops sync.WaitGroup
		for _, m := range tier {
			stops.Go(func() {
				if err := m.Term(ctx); err != nil {
					t.Error(err)
				}
			})
		}
		stops.Wait()
	}
	// The first Set starts alone, and is raised although the other one is not.
	for _, set := range []string{"s1", "s2"} {
		nodes := slices.Concat(r.StoresOf(set), r.AllocsOf(set))
		for _, m := range nodes {
			r.install(m.ID, filepath.Join(r.newBin, m.Program))
			must(t, m.Start())
		}
		for _, m := range nodes {
			must(t, m.WaitReady(ctx))
		}
	}
	must(t, r.WaitReady(ctx))
	var status answers.Status
	must(t, json.Unmarshal([]byte(r.seqctl(r.newBin, "status")), &status))
	if len(status.Sets) != 2 || min(status.Sets[0].ClusterVersion, status.Sets[1].ClusterVersion) < state.MinVersion {
		t.Fatalf("want two Sets at cluster version %d or later, got %+v", state.MinVersion, status.Sets)
	}
	if resumed := r.migration(r.newBin); resumed.State == "done" {
		t.Fatal("the migration ended before any call")
	}
	allocate()
	testenv.Eventually(t, 5*time.Minute, "the migration is done", func() bool { return r.migration(r.newBin).State == "done" })
	allocate()
	// A version above the minimum waits for all Sets.
	testenv.Eventually(t, time.Minute, "both Sets have the newest cluster version", r.upgraded)
	t.Logf("the cluster stopped after %d of %d keys had moved", before.Keys, keys)

	r.expectRefusal(r.oldBin, needsNewBinary, "backup", filepath.Join(r.dir, "backup"))
	r.seqctl(r.newBin, "backup", filepath.Join(r.dir, "backup"))
	r.refusesDowngrade(r.Allocs[0], needsNewBinary)
	r.refusesDowngrade(r.Stores[0], `format is "5"`)
	r.checkReleasedToolsRefuse(r.Stores[0])
	allocate()
}

// migration returns the cluster's only migration, or the zero value before it has begun.
func (r *upgradeRig) migration(bin string) (m answers.Move) {
	if out := r.seqctl(bin, "set", "status"); out != "" {
		must(r.t, json.Unmarshal([]byte(out), &m))
	}
	return m
}

func TestNewNodesBesideARunningOlderClusterAreRefused(t *testing.T) {
	r := startUpgradeRig(t, olderRelease(t), nil)
	ctx := t.Context()
	stopLoad := r.startLoad(buildLoad(t))
	backup := filepath.Join(r.dir, "backup")
	r.seqctl(r.oldBin, "backup", backup)
	for _, command := range []string{
		"space add trial:name", "space set conv --max-jump 5", "space drop conv --force --yes",
		"restore --merge --yes " + backup + ".s1 " + backup + ".s2",
	} {
		r.expectRefusal(r.newBin, belowMinVersion, strings.Fields(command)...)
	}

	alloc := r.AllocsOf("s1")[0]
	r.install(alloc.ID, filepath.Join(r.newBin, alloc.Program))
	r.expectRefusal(r.oldBin, belowMinVersion, "restart", alloc.ID)
	must(t, alloc.Term(ctx))
	if err := alloc.StartReady(ctx); !strings.Contains(fmt.Sprint(err), belowMinVersion) {
		t.Fatalf("a new AllocSvr: %v", err)
	}
	r.install(alloc.ID, filepath.Join(r.oldBin, alloc.Program))
	must(t, alloc.StartReady(ctx))

	// A new store is cut off from the others, and leaves its directory to the old binary.
	store := r.StoresOf("s1")[0]
	must(t, store.Term(ctx))
	r.install(store.ID, filepath.Join(r.newBin, store.Program))
	must(t, store.Start())
	testenv.Eventually(t, time.Minute, "the new store refuses its peers", func() bool {
		log, _ := os.ReadFile(store.LogPath)
		return bytes.Contains(log, []byte(needsNewBinary))
	})
	r.rollBack(store)
	checkContiguous(t, stopLoad())
}

// A combined node has a store of its own, which must not keep its AllocSvr from finding the old leader.
func TestNewCombinedNodeBesideARunningOlderClusterExits(t *testing.T) {
	oldBin, newBin, dir := olderRelease(t), testenv.Binaries(t, "seqsvr"), t.TempDir()
	ctx := t.Context()
	addrs, err := nodeaddr.FreePorts(12)
	must(t, err)
	clients, stores, rafts, admins := addrs[:3], addrs[3:6], addrs[6:9], addrs[9:]
	var peers []string
	for i := range clients {
		peers = append(peers, fmt.Sprintf("n%d=%s/%s", i, rafts[i], stores[i]))
	}
	node := func(ctx context.Context, bin string, i int) *exec.Cmd {
		return exec.CommandContext(ctx, filepath.Join(bin, "seqsvr"), "run", "--node", fmt.Sprint("n", i),
			"--data", filepath.Join(dir, fmt.Sprint("n", i)), "--arena-dir", dir, "--arena-max-mb", "64", "--peers", strings.Join(peers, ","),
			"--listen", clients[i], "--store-listen", stores[i], "--raft-listen", rafts[i], "--admin-listen", admins[i],
			"--http=", "--redis=", "--lease-ttl", "5s", "--raft-timeout", "1s")
	}
	startOld := func(i int) *child.Process { return child.StartFor(t, node(ctx, oldBin, i)) }
	expectNext := func(at int, want string) {
		t.Helper()
		seqctl := filepath.Join(oldBin, "seqctl")
		testenv.Eventually(t, time.Minute, "the node answers", func() bool {
			return exec.CommandContext(ctx, seqctl, "--server", clients[at], "current", "7").Run() == nil
		})
		out, err := exec.CommandContext(ctx, seqctl, "--server", clients[at], "--timeout", "60s", "--output", "json", "alloc", "7").Output()
		if err != nil || !bytes.Contains(out, []byte(`"first":`+want+`,`)) {
			t.Fatalf("got %s (%v), want %s", out, err, want)
		}
	}
	startOld(0)
	startOld(1)
	last := startOld(2)
	expectNext(2, "1")
	must(t, last.Stop(ctx, syscall.SIGTERM))

	soon, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	upgraded := node(soon, newBin, 2)
	if out, err := upgraded.CombinedOutput(); upgraded.ProcessState.ExitCode() <= 0 || !bytes.Contains(out, []byte(belowMinVersion)) {
		t.Fatalf("the new node: %v\n%s", err, out)
	}
	expectNext(0, "2")
	startOld(2)
	expectNext(2, "3")
}
