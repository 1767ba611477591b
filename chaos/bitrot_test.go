package chaos

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// bitRotCluster is a cluster with a single store, so corrupt files cannot be repaired from a
// replica.
type bitRotCluster struct {
	*fleet
	store, alloc *cluster.Process
	r            *rand.Rand
	last         map[client.Key]int64
	outcomes     map[string]int
}

// Flips bits in the files of stopped nodes. Each node must either refuse to run or continue every
// key at its next number. A reported gap is allowed only if the node discarded its arena.
func TestBitFlipsInNodeFilesAreDetectedOrHarmless(t *testing.T) {
	testenv.Long(t)
	flips := 12 + 88*long()
	w := &bitRotCluster{
		fleet: startParallel(t, cluster.ProcessOptions{LeaseTTL: productionLease, Stores: 1, Allocs: 1}),
		r:     testenv.Rand(9, 10), last: map[client.Key]int64{}, outcomes: map[string]int{},
	}
	w.store, w.alloc = w.p.Stores[0], w.p.Allocs[0]
	for i := range 60 {
		w.last[client.UID(uint64(i)*300)] = 0
		w.last[client.Name("conv", fmt.Sprintf("rot-%d", i))] = 0
	}
	for i := range 3 {
		must(t, w.next(t, 0))
		// A backup leaves a snapshot in the store's directory.
		out, err := exec.CommandContext(t.Context(), testenv.Binary(t, "seqctl"), "--server", w.alloc.RPCAddr, "backup", filepath.Join(t.TempDir(), strconv.Itoa(i))).CombinedOutput()
		if err != nil {
			t.Fatalf("backup: %v, %s", err, out)
		}
	}
	for range flips / 4 {
		w.rotArena(t)
	}
	must(t, w.alloc.Term(t.Context()))
	must(t, w.store.Term(t.Context()))
	good := w.store.DataDir + ".good"
	must(t, os.Rename(w.store.DataDir, good))
	for i := range flips - flips/4 {
		w.rotStore(t, good, []string{"state.db", "raft.db", "state.db", "snapshots", "raft.wal"}[i%5])
	}
	t.Log(w.outcomes)
}

// next allocates from every key. It fails the test if a number is repeated, a gap is not reported,
// or a gap is longer than the given limit.
func (w *bitRotCluster) next(t *testing.T, gap int64) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	c, err := client.Dial(ctx, w.p.Addrs())
	if err != nil {
		return err
	}
	defer c.Close()
	var reqs []client.Request
	for k := range w.last {
		reqs = append(reqs, client.Request{Key: k, N: 3})
	}
	results, err := c.AllocMany(ctx, reqs)
	if err != nil {
		return err
	}
	for _, r := range results {
		if want := w.last[r.Key] + 1; r.First < want || r.First > want+gap || r.First > want && r.Discontinuity == nil {
			t.Fatalf("%v: got %d, want %d", r.Key, r.First, want)
		}
		w.last[r.Key] = r.Last()
	}
	return nil
}

func (w *bitRotCluster) rotArena(t *testing.T) {
	must(t, w.alloc.Kill())
	what := w.flip(t, w.alloc.ArenaPath)
	must(t, w.alloc.StartReady(t.Context()))
	before := w.last[client.UID(0)]
	must(t, w.next(t, 10_000))
	if w.last[client.UID(0)] == before+3 {
		w.outcomes["arena: no effect"]++
	} else {
		w.outcomes["arena: given up"]++
	}
	if t.Failed() {
		t.Fatal(what)
	}
}

// rotStore copies an intact data directory, flips a bit in one of its files, and starts the cluster
// on the copy.
func (w *bitRotCluster) rotStore(t *testing.T, good, file string) {
	dir := w.store.DataDir
	must(t, os.RemoveAll(dir))
	must(t, os.CopyFS(dir, os.DirFS(good)))
	path := filepath.Join(dir, file)
	if file == "snapshots" {
		files, err := filepath.Glob(filepath.Join(path, "*", "*"))
		must(t, err)
		path = files[w.r.IntN(len(files))]
	}
	what := w.flip(t, path)
	outcome := w.serve(t)
	w.outcomes[file+": "+outcome]++
	if w.alloc.Running() {
		must(t, w.alloc.Kill())
	}
	must(t, w.alloc.RemoveData())
	if w.store.Running() {
		must(t, w.store.Kill())
	}
	if t.Failed() {
		t.Fatal(what)
	}
}

// serve starts the nodes on the store's current directory. It returns "no effect" if they serve
// correctly, and "refused" if the store exits.
func (w *bitRotCluster) serve(t *testing.T) string {
	t.Helper()
	must(t, w.store.Start())
	must(t, w.alloc.Start())
	err := w.store.WaitReady(t.Context())
	if err == nil {
		last := maps.Clone(w.last)
		err = w.next(t, 0)
		w.last = last
	}
	if err == nil {
		return "no effect"
	}
	if w.store.Running() {
		t.Errorf("the store runs on, and nobody is served: %v", err)
		return ""
	}
	log, lerr := os.ReadFile(w.store.LogPath)
	must(t, lerr)
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	if end := lines[len(lines)-1]; !strings.HasPrefix(end, "error: ") || !strings.Contains(end, w.store.DataDir) {
		t.Errorf("it ended without a word on which file is damaged: %s", end)
	}
	return "refused"
}

// flip flips one bit of a nonzero byte. Zero bytes are skipped because most of each file is unused.
func (w *bitRotCluster) flip(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	const page = 4096
	var used []int
	for at := 0; at < len(b); at += page {
		if slices.ContainsFunc(b[at:min(at+page, len(b))], func(c byte) bool { return c != 0 }) {
			used = append(used, at)
		}
	}
	at := used[w.r.IntN(len(used))]
	for at += w.r.IntN(page); b[at%len(b)] == 0; at++ {
	}
	at %= len(b)
	bit := w.r.IntN(8)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = f.WriteAt([]byte{b[at] ^ 1<<bit}, int64(at))
	must(t, err)
	must(t, f.Close())
	return fmt.Sprintf("bit %d of byte %d of %s", bit, at, path)
}
