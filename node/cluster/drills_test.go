package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// drill runs the commands of a recovery procedure in the manual against real processes.
type drill struct {
	t      *testing.T
	p      *Processes
	work   string
	closed bool
	// steps maps the text of each manual step in a procedure to a function that performs it.
	steps map[string]func()
	// highest number issued for each key
	last map[client.Key]int64
}

func newDrill(t *testing.T, o ProcessOptions) *drill {
	d := &drill{t: t, work: t.TempDir(), steps: map[string]func(){}, last: map[client.Key]int64{}}
	o.Settings = func(node string) map[string]string {
		if d.closed && node[0] == 's' {
			return map[string]string{"found_closed": "true"}
		}
		return nil
	}
	o.LeaseTTL = lease.DefaultTTL // the procedures wait for elections and for leases to end
	d.p = startProcesses(t, o)
	return d
}

var (
	consoleBlock = regexp.MustCompile("(?s)```console\n(.*?)```")
	dataPath     = regexp.MustCompile(`/var/lib/seqsvr/(\w+)`)
	// Store number N has the address 10.0.0.N.
	storeAddr = regexp.MustCompile(`10\.0\.0\.(\d):(7110|7120)`)
	pageTitle = regexp.MustCompile("(?m)^##+ (.*)$")
)

var drilled = []string{
	"Replace a store's disk", "Back up and restore", "Rebuild from a backup", "Rebuild from one store", "Stores were started from stale data",
	"A Set is lost", "Rebuild a cluster of several Sets", "Replicas have diverged",
}

func guide(t *testing.T) string {
	t.Helper()
	var pages []string
	for _, name := range []string{"recovery", "recovery-exceptions", "backups", "separate-tiers"} {
		page, err := os.ReadFile("../../docs/operate/" + name + ".md")
		must(t, err)
		pages = append(pages, string(page))
	}
	return strings.Join(pages, "\n")
}

func TestEveryRecoveryProcedureHasATest(t *testing.T) {
	text := guide(t)
	var titles []string
	for _, at := range pageTitle.FindAllStringSubmatchIndex(text, -1) {
		page, _, _ := strings.Cut(text[at[1]:], "\n##")
		if title := text[at[2]:at[3]]; consoleBlock.MatchString(page) {
			titles = append(titles, title)
		}
	}
	slices.Sort(titles)
	want := slices.Sorted(slices.Values(drilled))
	if !slices.Equal(titles, want) {
		t.Errorf("the guide has drills %q, and those that are run are %q", titles, want)
	}
}

func (d *drill) run(title string) {
	d.t.Helper()
	_, page, found := strings.Cut(guide(d.t), "## "+title+"\n")
	if !found || !slices.Contains(drilled, title) {
		d.t.Fatalf("there is no page %q", title)
	}
	page, _, _ = strings.Cut(page, "\n##")
	for _, block := range consoleBlock.FindAllStringSubmatch(page, -1) {
		for line := range strings.Lines(block[1]) {
			line = strings.TrimSpace(line)
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				d.command(command)
				continue
			}
			step := d.steps[strings.TrimPrefix(line, "# ")]
			if step == nil {
				d.t.Fatalf("%s: this test does not know how to %q", title, line)
			}
			step()
		}
	}
}

func (d *drill) command(line string) {
	d.t.Helper()
	line = dataPath.ReplaceAllString(line, filepath.Join(d.p.opts.Dir, "$1", "data"))
	line = storeAddr.ReplaceAllStringFunc(line, func(addr string) string {
		m := d.p.Stores[addr[len("10.0.0.")]-'1']
		if strings.HasSuffix(addr, ":7120") {
			return m.RaftAddr
		}
		return m.RPCAddr
	})
	ctx, cancel := context.WithTimeout(d.t.Context(), 2*time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, "sh", "-c", line)
	c.Dir = d.work
	c.Env = append(os.Environ(), "PATH="+d.p.opts.Bin+":"+os.Getenv("PATH"), "SEQ_SERVER="+strings.Join(d.p.Addrs(), ","))
	out, err := c.CombinedOutput()
	d.t.Logf("$ %s\n%s", line, out)
	if err != nil {
		d.t.Fatalf("%s: %v", line, err)
	}
}

// issue allocates numbers on several keys, and checks that no number is repeated.
func (d *drill) issue(keys int, n int64) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	c, err := client.Dial(ctx, d.p.Addrs())
	if err != nil {
		d.t.Fatal(err)
	}
	defer c.Close()
	var reqs []client.Request
	for i := range keys {
		reqs = append(reqs, client.Request{Key: client.UID(uint64(i) * 997), N: n},
			client.Request{Key: client.Name("conv", fmt.Sprintf("chat-%d", i)), N: n})
	}
	results, err := c.AllocMany(ctx, reqs)
	if err != nil {
		d.t.Fatal(err)
	}
	for _, r := range results {
		if r.First <= d.last[r.Key] {
			d.t.Fatalf("%v: %d comes again, the last one was %d", r.Key, r.First, d.last[r.Key])
		}
		d.last[r.Key] = r.Last()
	}
}

func (d *drill) stop(nodes []*Process) {
	for _, m := range nodes {
		m.Kill()
	}
}

func (d *drill) wipe(nodes []*Process) {
	for _, m := range nodes {
		if err := errors.Join(m.RemoveData(), m.RemoveArena()); err != nil {
			d.t.Fatal(err)
		}
	}
}

func (d *drill) startClosed(nodes []*Process) {
	d.t.Helper()
	d.closed = true
	d.start(nodes)
}

func (d *drill) start(nodes []*Process) {
	d.t.Helper()
	for _, m := range nodes {
		if err := m.Start(); err != nil {
			d.t.Fatal(err)
		}
	}
	d.awaitOwners()
}

func (d *drill) awaitOwners() {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	testenv.EventuallySucceeds(d.t, time.Minute, func() error {
		rep, err := d.p.Status(ctx)
		if err == nil && len(rep.Sets) > 0 && len(rep.Sets[0].Allocs) > 0 && settled(rep) == nil {
			return nil
		}
		return fmt.Errorf("no owners: %v, %v", rep, err)
	})
}

func TestRecoveryProceduresForLostStores(t *testing.T) {
	testenv.Long(t)
	d := newDrill(t, ProcessOptions{})
	d.issue(50, 100)
	d.run("Back up and restore")
	d.issue(60, 3000)

	stopAll := func() { d.stop(d.p.all()) }
	d.steps["stop all storesvr and allocsvr, and remove what is left of their data and arenas"] = func() { stopAll(); d.wipe(d.p.all()) }
	d.steps["start them with found_closed: true"] = func() { d.startClosed(d.p.all()) }
	d.run("Rebuild from a backup")
	d.issue(70, 3000)

	d.steps["stop all storesvr and allocsvr"] = stopAll
	d.steps["remove the data and the arenas, and start all with found_closed: true"] = func() { d.wipe(d.p.all()); d.startClosed(d.p.all()) }
	d.run("Rebuild from one store")
	d.issue(80, 3000)

	d.run("Replicas have diverged")
	d.issue(90, 3000)
}

func TestRecoveryProcedureForReplacedDisk(t *testing.T) {
	testenv.Long(t)
	d := newDrill(t, ProcessOptions{})
	d.issue(50, 100)
	s3 := d.p.Stores[2]
	d.steps["stop s3, and clear its directory"] = func() { d.stop(d.p.Stores[2:]); d.wipe(d.p.Stores[2:]) }
	d.steps["start s3 without bootstrap and peers"] = func() {
		delete(s3.settings, "bootstrap")
		delete(s3.settings, "peers")
		must(t, s3.Start())
	}
	d.run("Replace a store's disk")
	// Stop another store, so that a quorum depends on the replaced store's vote.
	d.stop(d.p.Stores[:1])
	d.issue(60, 30_000)
}

func TestRecoveryProcedureForStaleReplicas(t *testing.T) {
	testenv.Long(t)
	d := newDrill(t, ProcessOptions{})
	d.issue(50, 100)
	copies := filepath.Join(d.work, "copies")
	d.stop(d.p.Stores)
	for _, m := range d.p.Stores {
		must(t, os.CopyFS(filepath.Join(copies, m.ID), os.DirFS(m.DataDir)))
	}
	d.start(d.p.Stores)
	d.issue(60, 30_000)
	d.stop(d.p.Stores)
	for _, m := range d.p.Stores {
		must(t, errors.Join(m.RemoveData(), os.CopyFS(m.DataDir, os.DirFS(filepath.Join(copies, m.ID)))))
	}
	d.start(d.p.Stores)
	d.awaitClosed()
	d.run("Stores were started from stale data")
	d.issue(70, 100)
}

func (d *drill) awaitClosed() {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	testenv.Eventually(d.t, time.Minute, "the Set is closed", func() bool {
		rep, err := d.p.Status(ctx)
		return err == nil && len(rep.Sets) > 0 && rep.Sets[0].Closed != ""
	})
}

func TestRecoveryProceduresForLostSet(t *testing.T) {
	testenv.Long(t)
	d := newDrill(t, ProcessOptions{Sets: 2, Stores: 1, Allocs: 1})
	d.command("seqctl set move --from s1 --to s2 --range 0-30000 --yes")
	d.issue(50, 100)
	d.command("seqctl backup chat.seqbackup")
	d.issue(60, 3000)
	lost := append(d.p.StoresOf("s2"), d.p.AllocsOf("s2")...)
	d.stop(lost)
	d.wipe(lost)
	d.steps["start the stores of s2 on empty directories with found_closed: true, and its allocsvr without their arenas"] = func() { d.startClosed(lost) }
	d.run("A Set is lost")
	d.issue(70, 3000)

	d.command("seqctl backup chat.seqbackup")
	d.issue(80, 3000)
	first := append(d.p.StoresOf("s1"), d.p.AllocsOf("s1")...)
	d.stop(first)
	d.wipe(first)
	d.steps["stop all nodes of all Sets, and remove their data and arenas"] = func() { d.stop(lost); d.wipe(lost) }
	d.steps["start those of s1 with found_closed: true"] = func() { d.startClosed(first) }
	d.run("Rebuild a cluster of several Sets")
	d.issue(90, 3000)
}
