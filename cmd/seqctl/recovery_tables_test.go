package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// tableDisaster is a lost cluster with a backup, and the files that its database gives.
type tableDisaster struct {
	t   *testing.T
	dir string
	// restore is the command that takes both files.
	restore string
}

// newTableDisaster loses a cluster in which the exact space chat and the ordinary space uid have grown since
// the backup. In the backup, chat has old=58 and quiet=7, and uid has 1=5, 2=30 with a gap, and 500=9.
func newTableDisaster(t *testing.T) *tableDisaster {
	d := &tableDisaster{t: t, dir: t.TempDir()}
	lost := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1})
	d.run(lost.Endpoints().RPC, "space add chat:name --exact", "--space chat alloc old -n 58", "--space chat alloc quiet -n 7",
		"alloc 1 -n 5", "alloc 2 -n 3", "advance 2 --to 30", "alloc 500 -n 9", "--space conv alloc order -n 5",
		"backup "+d.dir+"/1.seqbackup")
	lost.Kill()
	d.restore = fmt.Sprintf("restore %s --timeout 1m --yes --margin 1000 --counters chat=%s --counters uid=%s", d.dir,
		d.write("chat.csv", "conversation,last_seq\nold,60\nquiet,7\nyoung,3\n"), d.write("uid.csv", "1,6\n2,3\n500,9\n"))
	return d
}

func (d *tableDisaster) write(name, text string) string {
	path := filepath.Join(d.dir, name)
	testenv.Must(d.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (d *tableDisaster) run(server string, commands ...string) {
	d.t.Helper()
	for _, command := range commands {
		expectRun(d.t, server, "", command+" --timeout 1m", 0)
	}
}

// startEmpty starts a cluster whose first Set waits for a restore. WaitReady starts any further Sets.
func (d *tableDisaster) startEmpty(sets int) *cluster.Cluster {
	closed := func(c *node.StoreConfig) { c.FoundClosed = c.Set == "s1" }
	c, err := cluster.Start(cluster.Options{Dir: cluster.MemoryDir(d.t), Sets: sets, Stores: 1, Allocs: 1, Store: closed})
	testenv.Must(d.t, err)
	d.t.Cleanup(c.Kill)
	testenv.Eventually(d.t, time.Minute, "the newest cluster version", func() bool {
		_, out, _ := ctl(c.Endpoints().RPC, "status", "-o", "json")
		return strings.Count(out, fmt.Sprintf(`"cluster_version":%d`, state.MaxVersion)) > 0
	})
	return c
}

// expectNext checks the next numbers of keys, which are given as KEY=NUMBER.
func (d *tableDisaster) expectNext(server, space string, keys ...string) {
	d.t.Helper()
	for _, pair := range keys {
		key, number, _ := strings.Cut(pair, "=")
		expectRun(d.t, server, "", "--timeout 1m -o json --space "+space+" alloc "+key, 0, `"first":`+number+",")
	}
}

func TestRestoreContinuesSpacesFromFiles(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	d := newTableDisaster(t)
	server := d.startEmpty(1).Endpoints().RPC
	short := strings.Replace(d.restore, "chat.csv", filepath.Base(d.write("short.csv", "old,57\n")), 1)
	for command, says := range map[string]string{
		short:                  "pass --accept 2,",
		short + " --accept 1":  `("old" has 57 in the file and 58 in the backup)`,
		short + " --accept 3":  "@chat has no row in the file and 7 in the backup)",
		d.restore + " --close": "cannot be combined",
		d.restore + " --counters conv=" + d.write("conv.csv", "order,5\n"):   "ID generators",
		d.restore + " --counters other=" + d.write("other.csv", "order,5\n"): "no such space",
	} {
		expectRun(t, server, "", command, 1, says, "nothing was changed")
	}
	expectRun(t, server, "", "restore --yes --accept 1 "+d.dir, 2, "only to the files of --counters")
	if _, out, _ := ctl(server, "space", "list"); strings.Contains(out, "chat") {
		t.Fatalf("a refusal has added the space:\n%s", out)
	}

	expectRun(t, server, "", d.restore+" -o json", 0, `"chat":{"new":1,"ahead":1,"unchanged":1,"behind":0,"absent":0,"elsewhere":0}`)
	d.expectNext(server, "chat", "old=61", "quiet=8", "young=4", "new=1")
	d.expectNext(server, "uid", "1=7", "2=31", "500=10", "3=1")
	d.expectNext(server, "conv", "unused=1001")
	expectRun(t, server, "", "--space chat gaps old -o json", 0, `"gaps":[]`)
	expectRun(t, server, "", "gaps 2 -o json", 0, `"from":4,"to":30`)
	expectRun(t, server, "", "--space chat export --all", 0, ",61")
	expectRun(t, server, "", "--space conv export --all", 1, "no table can express")
	expectRun(t, server, "", d.restore, 1, "all Sets are open")

	// A second disaster without files adds the margins of both restores, also to the old backup.
	server = d.startEmpty(1).Endpoints().RPC
	expectRun(t, server, "", d.restore, 1, "has served the restore of", "nothing was changed")
	d.run(server, "restore --yes --margin 100 "+d.dir)
	d.expectNext(server, "chat", "old=1159", "new=1101")
}

func TestInterruptedRestoreFromFilesCanBeRunAgain(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	d := newTableDisaster(t)
	server := d.startEmpty(1).Endpoints().RPC
	// The first run ends before any change, and the second between the last counter and the opening.
	for _, cue := range []string{"all writers were stopped", "the restore is recorded"} {
		ctx, interrupt := context.WithCancel(t.Context())
		out := &cuedWriter{actions: map[string]func(){cue: interrupt}}
		code := runUntil(ctx, strings.Fields("--server "+server+" "+d.restore), strings.NewReader(""), out, out)
		if interrupt(); code != 1 || !strings.Contains(out.text.String(), "again") {
			t.Fatalf("exit %d: %s", code, &out.text)
		}
	}
	d.run(server, d.restore)
	d.expectNext(server, "chat", "old=61", "quiet=8", "young=4", "new=1")
	d.expectNext(server, "uid", "1=7", "2=31", "500=10", "3=1")
}

func TestRestoreOfOneSetTakesOnlyItsRowsOfAFile(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	d, lost := &tableDisaster{t: t, dir: t.TempDir()}, false
	c := cluster.StartFor(t, cluster.Options{
		Stores: 1, Allocs: 1, Sets: 2, Store: func(c *node.StoreConfig) { c.FoundClosed = lost },
		Alloc: func(c *node.AllocConfig) { testenv.Must(t, os.RemoveAll(c.ArenaPath)) },
	})
	server := c.Endpoints().RPC
	d.run(server, "set move --from s1 --to s2 --range 0-10 --yes", "alloc 7 -n 5", "alloc 70 -n 5", "backup "+d.dir+"/b",
		"alloc 7 8 70 -n 2")
	lost = true
	testenv.Must(t, c.RestartStores(t.Context(), "s2", os.RemoveAll))
	testenv.Must(t, c.RestartAlloc(1))

	restore := "restore --yes --margin 100 " + d.dir + " --counters uid="
	testenv.Eventually(t, time.Minute, "the refusal of a file without the Set's key", func() bool {
		_, _, says := ctl(server, strings.Fields(restore+d.write("short.csv", "70,7\n"))...)
		return strings.Contains(says, "lacks 1 keys")
	})
	restore += d.write("uid.csv", "7,7\n8,2\n70,9\n")
	journal := filepath.Join(d.dir, ".seqsvr-restores.json")
	var beforeOpening []byte
	out := &cuedWriter{actions: map[string]func(){"the restore is recorded": func() { beforeOpening, _ = os.ReadFile(journal) }}}
	code := runUntil(t.Context(), strings.Fields("--server "+server+" "+restore), strings.NewReader(""), out, out)
	for _, says := range []string{"skipping 1 rows", "restored and then opened: s2\n", "open again: s2"} {
		if code != 0 || !strings.Contains(out.text.String(), says) {
			t.Fatalf("exit %d, want %q: %s", code, says, &out.text)
		}
	}
	d.expectNext(server, "uid", "7=8", "8=3", "9=1", "70=8")

	// The file cannot serve a second loss, even if a crash has prevented the journal's last write.
	testenv.Must(t, os.WriteFile(journal, beforeOpening, 0o600))
	testenv.Must(t, c.RestartStores(t.Context(), "s2", os.RemoveAll))
	testenv.Must(t, c.RestartAlloc(1))
	testenv.Eventually(t, time.Minute, "the refusal of the used file", func() bool {
		code, _, says := ctl(server, strings.Fields(restore)...)
		if code == 0 {
			t.Fatalf("the file has served twice: %s", says)
		}
		return strings.Contains(says, "has served the restore of")
	})
}

func TestRestoreRefusesFilesForASetWithData(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	d := newTableDisaster(t)
	c := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1})
	_, err := c.Store(0).Admin().CloseSet(t.Context(), &seqpb.CloseSetRequest{Reason: "its data is stale"})
	testenv.Must(t, err)
	expectRun(t, c.Endpoints().RPC, "", d.restore, 1, "set s1 has data")
	q := &seqpb.ReopenSetRequest{Margin: 1, Details: &seqpb.RestoreDetails{ExemptSpaces: []uint32{1}}}
	if rep, err := c.Store(0).Admin().ReopenSet(t.Context(), q); err != nil || !strings.Contains(rep.Refusal.GetMessage(), "needs the margin") {
		t.Errorf("the store itself answers %v, %v", rep, err)
	}
}

func TestExemptionTravelsWithMigratingKeys(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	d := newTableDisaster(t)
	c := d.startEmpty(3)
	server := c.Endpoints().RPC
	d.run(server, d.restore)
	testenv.Must(t, c.WaitReady(t.Context()))
	d.run(server, "--space conv set move --from s1 --to s2 --all --yes", "--space chat set move --from s1 --to s2 --all --yes")
	d.expectNext(server, "chat", "old=61", "new=1")
	d.expectNext(server, "conv", "unused=1001")

	_, err := c.Store(2).Admin().CloseSet(t.Context(), &seqpb.CloseSetRequest{Reason: "its data is stale"})
	testenv.Must(t, err)
	d.run(server, "reopen --margin 50 --yes")
	const away = "--space chat set move --from s2 --to s3 --all"
	expectRun(t, server, "", away, 2, "warning: new keys of space chat start at 1")
	expectRun(t, server, "", away+" --yes", 0, "warning: new keys of space chat start at 1")
	d.expectNext(server, "chat", "old=62", "newer=1001")
	expectRun(t, server, "", "--space chat set move --from s3 --to s1 --all --yes", 1, "refused", "could repeat numbers")
}

// The empty s3 would take over the exemption of s1, and then refuse the keys of s2, which has a margin.
func TestBalanceSaysBeforehandWhichKeysCannotMove(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	d := newTableDisaster(t)
	c := d.startEmpty(3)
	server := c.Endpoints().RPC
	d.run(server, d.restore)
	testenv.Must(t, c.WaitReady(t.Context()))
	_, err := c.Store(1).Admin().CloseSet(t.Context(), &seqpb.CloseSetRequest{Reason: "its data is stale"})
	testenv.Must(t, err)
	d.run(server, "reopen --margin 50 --yes", "--space chat set move --from s1 --to s2 --range 9223372036854775808- --yes")

	const balance, refusal = "--space chat set balance ", `set "s3" cannot take keys of space chat from set "s2"`
	expectRun(t, server, "", balance+"--dry-run -o json", 0, refusal, `"left_out":[{"from":"s2","to":"s3"`)
	expectRun(t, server, "", balance+"--yes", 1, refusal, "migration 1 of 1:", "not fully balanced")
	expectRun(t, server, "", balance+"--yes", 1, refusal, "nothing can move")
	d.expectNext(server, "chat", "old=61")
}

func TestImportRefusesBlanksOnlyAroundNames(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	server := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1}).Endpoints().RPC
	expectRun(t, server, "a,1\nsales ,7\n hr,4\n", "--space conv import -", 1, `line 2: key "sales "`, "2 of 3 rows are invalid")
	if _, _, says := ctl(server, "import", "--dry-run", (&tableDisaster{t: t, dir: t.TempDir()}).write("uids.csv", " 7 ,1\n")); says != "" {
		t.Errorf("a uid has no blanks, but the import says: %s", says)
	}
}
