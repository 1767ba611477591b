package node_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/disk"
)

// settings returns those of a single node on free ports.
func settings(t *testing.T, data string, flags ...string) *config.Combined {
	t.Helper()
	c, err := config.Load(append([]string{
		"--data", data, "--arena-dir", t.TempDir(), "--arena-max-mb=16", "--sections=4", "--lease-ttl=10s",
		"--listen=0", "--store-listen=0", "--raft-listen=0", "--admin-listen=0", "--redis=", "--http=",
	}, flags...)...)
	testenv.Must(t, err)
	return c
}

// expectCreate checks that Create fails with the given text and permits nothing, or succeeds if that is empty.
func expectCreate(t *testing.T, c *config.Combined, refusal string) {
	t.Helper()
	err := node.Create(t.Context(), c)
	permitted, _ := disk.MayBootstrap(c.Store.Data)
	if !strings.Contains(fmt.Sprint(err), refusal) || permitted != (refusal == "") {
		t.Errorf("want the refusal %q: %v, and permitted is %t", refusal, err, permitted)
	}
}

func TestEmbeddedNodeStartsAtOneOnlyOnce(t *testing.T) {
	testenv.Slow(t)
	data := filepath.Join(t.TempDir(), "data")
	c := settings(t, data)
	expectNoData := func() {
		t.Helper()
		if _, err := node.Start(c, nil); !errors.Is(err, node.ErrNoData) {
			t.Fatalf("without data: %v", err)
		}
	}
	expectNoData()
	if _, err := os.Stat(data); err == nil {
		t.Error("the refused start has created the directory")
	}
	testenv.Must(t, os.Mkdir(data, 0o755))
	expectCreate(t, c, "")
	expectCreate(t, c, "")
	for want := int64(1); want <= 2; want++ {
		n, err := node.Start(c, nil)
		testenv.Must(t, err)
		testenv.EventuallySucceeds(t, time.Minute, n.Ready)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		numbers, err := client.Dial(ctx, []string{c.Alloc.RPCAdvertise})
		testenv.Must(t, err)
		if got, err := numbers.Alloc(ctx, client.Name("conv", "a")); err != nil || got.First != want {
			t.Errorf("%+v, %v, want %d", got, err, want)
		}
		testenv.Eventually(t, time.Minute, "a backup", func() bool {
			found, _ := filepath.Glob(filepath.Join(data, "backups", "s1-*.seqbackup"))
			return len(found) > 0
		})
		testenv.Must(t, errors.Join(numbers.Close(), n.Stop(ctx)))
		cancel()
		expectCreate(t, c, "has data already")
		expectPrivate(t, data)
		testenv.Must(t, os.Chmod(filepath.Join(data, "snapshots"), 0o755)) // as release 0.12.0 leaves it
	}

	remove := func(names ...string) {
		for _, name := range names {
			testenv.Must(t, os.RemoveAll(filepath.Join(data, name)))
		}
	}
	remove("identity.json")
	expectCreate(t, c, "has data already")
	remove("state.db", "raft.db", "raft.wal", "snapshots")
	expectNoData()
	expectCreate(t, c, "has existed before")
}

func TestPermitCountsOnlyForADayAndNeverBesideBackups(t *testing.T) {
	testenv.Slow(t)
	redate := func(t *testing.T, permit string, age time.Duration) {
		testenv.Must(t, os.Chtimes(permit, time.Time{}, time.Now().Add(-age)))
	}
	for name, tc := range map[string]struct {
		change  func(t *testing.T, permit, backups string)
		refusal string
		noData  bool
	}{
		"23 hours old":  {change: func(t *testing.T, permit, _ string) { redate(t, permit, 23*time.Hour) }},
		"25 hours old":  {func(t *testing.T, permit, _ string) { redate(t, permit, 25*time.Hour) }, "has expired", true},
		"in the future": {func(t *testing.T, permit, _ string) { redate(t, permit, -25*time.Hour) }, "has expired", true},
		"a new copy of an old permit": {func(t *testing.T, permit, _ string) {
			text, err := os.ReadFile(permit)
			testenv.Must(t, err)
			heading, _, _ := strings.Cut(string(text), "\n")
			testenv.Must(t, os.WriteFile(permit, []byte(heading+"\n"+time.Now().Add(-25*time.Hour).Format(time.RFC3339)), 0o600))
		}, "has expired", true},
		"beside a backup": {func(t *testing.T, _, backups string) {
			testenv.Must(t, os.Mkdir(backups, 0o700))
			testenv.Must(t, os.WriteFile(filepath.Join(backups, "s1-n1-1.seqbackup"), nil, 0o600))
		}, "is not new", true},
		"beside unreadable backups": {func(t *testing.T, _, backups string) {
			testenv.Must(t, os.Symlink(backups, backups))
		}, "it is unknown whether", false},
	} {
		t.Run(name, func(t *testing.T) {
			data, backups := t.TempDir(), filepath.Join(t.TempDir(), "backups")
			c := settings(t, data, "--node=n1", "--backup-dir", backups)
			expectCreate(t, c, "")
			tc.change(t, filepath.Join(data, "new-cluster"), backups)
			n, err := node.Start(c, nil)
			if !strings.Contains(fmt.Sprint(err), tc.refusal) || errors.Is(err, node.ErrNoData) != tc.noData || (err == nil) != (tc.refusal == "") {
				t.Errorf("want the refusal %q: %v", tc.refusal, err)
			}
			if err == nil {
				testenv.EventuallySucceeds(t, time.Minute, n.Ready)
				testenv.Must(t, n.Stop(t.Context()))
			}
			if tc.refusal == "has expired" {
				expectCreate(t, c, "")
			}
		})
	}
}

func expectPrivate(t *testing.T, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	testenv.Must(t, err)
	for _, e := range entries {
		if info, err := e.Info(); err != nil || info.Mode()&fs.ModePerm&0o077 != 0 {
			t.Errorf("other accounts can read %s: %v, %v", e.Name(), info.Mode(), err)
		}
	}
}

func TestCreateRefusesARunningNodeThatHasNoDataYet(t *testing.T) {
	c := settings(t, t.TempDir())
	d, err := disk.OpenDir(c.Store.Data, disk.Identity{Cluster: config.DefaultCluster, Set: "s1", Node: "n1"}, disk.Options{})
	testenv.Must(t, err)
	expectCreate(t, c, "stop it first")
	testenv.Must(t, d.Close())
	expectCreate(t, c, "")
}

func TestCreatePermitsNothingWhereNoClusterBegins(t *testing.T) {
	backups := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(backups, "s1-n1-1.seqbackup"), nil, 0o600))
	for _, flags := range []string{"--node=n1 --join=127.0.0.1:1", "--set=s2 --directory=127.0.0.1:1"} {
		c := settings(t, t.TempDir(), append(strings.Fields(flags), "--backup-dir", backups)...)
		err := node.Create(t.Context(), c)
		if permitted, _ := disk.MayBootstrap(c.Store.Data); err != nil || permitted {
			t.Errorf("%s: %v, and permitted is %t", flags, err, permitted)
		}
	}
}

func TestCreateRefusesBesideABackupUnderAnyNodesName(t *testing.T) {
	const refused = "has existed before"
	for _, tc := range []struct{ file, cluster, refusal string }{
		{"s1-n1-1.seqbackup", "shop", refused},
		{"manual.seqbackup", "shop", refused},
		{"s1-n1-1.seqbackup", "", refused},
		{"s1-seq1-1.seqbackup", "forum", refused},
		{"s1-n1-1.seqbackup", "forum", ""},
		{"notes.txt", "", ""},
	} {
		backups, content := t.TempDir(), []byte("damaged")
		if tc.cluster != "" {
			content = backuptest.New(tc.cluster, "id").Backup(time.Now())
		}
		testenv.Must(t, os.WriteFile(filepath.Join(backups, tc.file), content, 0o600))
		expectCreate(t, settings(t, t.TempDir(), "--node=seq1", "--cluster=shop", "--backup-dir", backups), tc.refusal)
	}
}

// openNeighbor opens the data directory of a node n1 that has served.
func openNeighbor(t *testing.T, root, cluster string) *disk.Dir {
	d, err := disk.OpenDir(filepath.Join(root, "n1"), disk.Identity{Cluster: cluster, Set: "s1", Node: "n1"}, disk.Options{})
	testenv.Must(t, err)
	testenv.Must(t, d.SaveIdentity(func(id *disk.Identity) { id.ClusterID = "id" }))
	return d
}

const besideNeighbor = "data of node n1"

func TestCreateRefusesBesideAnotherNodesDataUntilItIsRenamed(t *testing.T) {
	root := t.TempDir()
	expect := func(data, refusal string) {
		t.Helper()
		expectCreate(t, settings(t, filepath.Join(root, data), "--node=seq1", "--cluster=shop"), refusal)
	}
	d := openNeighbor(t, root, config.DefaultCluster)
	expect("while-it-runs", "")
	testenv.Must(t, d.Close())
	expect("seq1", besideNeighbor)
	expect(".", besideNeighbor)
	testenv.Must(t, os.Rename(d.Path, d.Path+".old"))
	expect("seq1", "")
	expect(".", "")
	expect("n1.old/seq1", besideNeighbor)
}

func TestStoppedNeighborIsNoEvidenceIfBothClustersHaveNamesOfTheirOwn(t *testing.T) {
	root := t.TempDir()
	testenv.Must(t, openNeighbor(t, root, "forum").Close())
	for cluster, refusal := range map[string]string{"shop": "", "forum": besideNeighbor, config.DefaultCluster: besideNeighbor} {
		expectCreate(t, settings(t, filepath.Join(root, cluster), "--cluster", cluster), refusal)
	}
}

func TestBackupsAreOffOnlyIfTheSettingIsEmpty(t *testing.T) {
	data := t.TempDir()
	if got := settings(t, data).Store.BackupDir; got != filepath.Join(data, "backups") {
		t.Errorf("the default is %q", got)
	}
	if got := settings(t, data, "--backup-dir=").Store.BackupDir; got != "" {
		t.Errorf("an empty setting gives %q", got)
	}
}

// Only a running pod of the Helm chart can be opened.
func TestSingleNodeThatListsItselfStartsClosedWithoutData(t *testing.T) {
	raft, store := testenv.FreeAddr(t), testenv.FreeAddr(t)
	n, err := node.Start(settings(t, t.TempDir(), "--node=n1", "--peers=n1="+raft+"/"+store, "--raft-listen="+raft, "--store-listen="+store), nil)
	testenv.Must(t, err)
	testenv.Eventually(t, time.Minute, "the Set to close", func() bool { return strings.Contains(fmt.Sprint(n.Ready()), "waits for a restore") })
	testenv.Must(t, n.Stop(t.Context()))
}
