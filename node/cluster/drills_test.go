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
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// drill runs the commands of a recovery procedure in the manual against real processes.
type drill struct {
	t    *testing.T
	p    *Processes
	work string
	// highest number issued for each key
	last map[client.Key]int64
}

func newDrill(t *testing.T, o ProcessOptions) *drill {
	d := &drill{t: t, work: t.TempDir(), last: map[client.Key]int64{}}
	o.LeaseTTL = lease.DefaultTTL // the procedures wait for elections and for leases to end
	d.p = startProcesses(t, o)
	return d
}

var (
	consoleBlock = regexp.MustCompile("(?s)```console\n(.*?)```")
	dataPath     = regexp.MustCompile(`/var/lib/seqsvr/(\w+)`)
	pageTitle    = regexp.MustCompile("(?m)^##+ (.*)$")
)

var drilled = []string{"Back up and merge", "Stores were started from stale data", "Replicas have diverged"}

func guide(t *testing.T) string {
	t.Helper()
	var pages []string
	for _, name := range []string{"recovery", "backups", "separate-tiers"} {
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
			d.command(strings.TrimPrefix(strings.TrimSpace(line), "$ "))
		}
	}
}

func (d *drill) command(line string) {
	d.t.Helper()
	line = dataPath.ReplaceAllString(line, filepath.Join(d.p.opts.Dir, "$1", "data"))
	line = strings.ReplaceAll(line, "s1.yaml", d.p.Stores[0].configPath)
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

// wipe leaves the arenas alone, because no procedure needs to remove them.
func (d *drill) wipe(stores []*Process) {
	for _, m := range stores {
		must(d.t, m.RemoveData())
	}
}

func (d *drill) recoverOn(store *Process, flags string) {
	d.t.Helper()
	d.command("storesvr recover --yes --no-start --config " + store.configPath + " " + flags)
}

// refill starts the recovered first store, and the others empty. It then checks that those have votes.
func (d *drill) refill() {
	d.t.Helper()
	d.wipe(d.p.Stores[1:])
	d.start(d.p.all())
	testenv.Eventually(d.t, time.Minute, "three voters", func() bool {
		rep, err := d.p.Status(d.t.Context())
		lacksVote := func(s *seqpb.StoreStatus) bool { return !s.Voter }
		return err == nil && len(rep.Sets[0].Stores) == 3 && !slices.ContainsFunc(rep.Sets[0].Stores, lacksVote)
	})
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
	d.run("Back up and merge")
	d.issue(60, 3000)

	rep, err := d.p.Status(t.Context())
	must(t, err)
	// The folders of seqsvr init have this setting. Without it, the AllocSvrs would refuse the result as another cluster.
	withoutBackup := "--exclude s1 --margin 1000000000 --cluster-id " + rep.ClusterId
	for keys, flags := range []string{"--backup chat.seqbackup", withoutBackup} {
		d.stop(d.p.all())
		d.wipe(d.p.Stores)
		d.recoverOn(d.p.Stores[0], flags)
		d.refill()
		d.issue(70+keys, 3000)
	}

	d.stop(d.p.all())
	d.run("Replicas have diverged")
	d.refill()
	d.issue(90, 3000)
}

func TestStoresWithDataFromBeforeARecoveryExit(t *testing.T) {
	testenv.Long(t)
	d := newDrill(t, ProcessOptions{})
	d.issue(50, 100)
	d.stop(d.p.Stores)
	d.recoverOn(d.p.Stores[0], "")
	d.start(d.p.Stores[:1])
	// One knows the survivor only from its data, as if that had been added later.
	delete(d.p.Stores[2].settings, "peers")
	delete(d.p.Stores[2].settings, "bootstrap")
	for _, old := range d.p.Stores[1:] {
		must(t, old.Start())
	}
	for _, old := range d.p.Stores[1:] {
		testenv.Eventually(t, time.Minute, "the old store to exit", func() bool { return !old.Running() })
		if said := old.LastLine(); !strings.Contains(said, "recovered without it") {
			t.Errorf("%s ends with %q", old.ID, said)
		}
	}
	d.issue(60, 3000)
}

func TestEmptyStoreRefillsItself(t *testing.T) {
	testenv.Long(t)
	d := newDrill(t, ProcessOptions{})
	d.issue(50, 100)
	d.stop(d.p.Stores[2:])
	d.wipe(d.p.Stores[2:])
	must(t, d.p.Stores[2].StartReady(t.Context()))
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

// One client runs throughout. It would keep a Set's old routes if their versions started again.
func TestEachSetIsRecoveredAloneWithAndWithoutItsBackup(t *testing.T) {
	testenv.Long(t)
	d := newDrill(t, ProcessOptions{Sets: 2, Stores: 1, Allocs: 2})
	d.command("seqctl set move --from s1 --to s2 --range 0-30000 --yes")
	app, err := client.Dial(t.Context(), d.p.Addrs(), client.WithBudget(time.Minute))
	must(t, err)
	defer app.Close()
	d.issue(50, 100)
	for round, c := range []struct{ set, saved, flags string }{
		{"s2", "", ""}, {"s1", "", ""}, {"s2", "--set s1", "--exclude s2 --margin 1000000000"}, {"s1", "--set s2", "--exclude s1 --margin 1000000000"},
	} {
		folder := fmt.Sprint("saved", round)
		d.command(fmt.Sprintf("mkdir %s && seqctl backup %[1]s/chat.seqbackup %s", folder, c.saved))
		d.issue(60+round, 3000)
		stores := d.p.StoresOf(c.set)
		d.stop(stores)
		d.wipe(stores)
		d.recoverOn(stores[0], "--backup "+folder+" "+c.flags)
		d.start(stores)
		d.issue(70+round, 3000)
		for _, m := range d.p.AllocsOf(c.set) {
			m.Kill()
			for _, uid := range []uint64{1, 300, 1 << 20} {
				// With a request ID, the client repeats a call that has met the dead node's connection.
				_, err := app.Alloc(t.Context(), client.UID(uid), client.WithRequestIDText(fmt.Sprint(round, m.ID)))
				must(t, err)
			}
			d.start([]*Process{m})
		}
	}
}
