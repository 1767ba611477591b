package tiers

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func newStore(root string) *node.StoreConfig {
	c := &node.StoreConfig{Dir: filepath.Join(root, "seq1")}
	c.ID, c.Cluster, c.Set, c.Bootstrap, c.BackupDir, c.Logger = "seq1", "shop", "s1", true, root, zap.NewNop()
	return c
}

func TestBackupUnderAnyNodesNameIsEvidence(t *testing.T) {
	for _, tc := range []struct {
		file, cluster, set string
		want               bool
	}{
		{"s1-n1-1.seqbackup", "shop", "s1", true},
		{"manual.seqbackup", "shop", "s1", true},
		{"s1-n1-1.seqbackup", "", "s1", true},
		{"s1-seq1-1.seqbackup", "forum", "s1", true},
		{"s1-n1-1.seqbackup", "forum", "s1", false},
		{"s1-n1-1.seqbackup", "shop", "s2", false},
		{"notes.txt", "", "s1", false},
	} {
		c, content := newStore(t.TempDir()), []byte("damaged")
		if c.Set = tc.set; c.Set != "s1" {
			c.Directory = []string{"s1.invalid:7110"}
		}
		if tc.cluster != "" {
			content = backuptest.New(tc.cluster, "id").Backup(time.Now())
		}
		testenv.Must(t, os.WriteFile(filepath.Join(c.BackupDir, tc.file), content, 0o600))
		if err := CheckEarlierData(c); err != nil || c.HasEarlierData != tc.want {
			t.Errorf("%+v: %v, %v", tc, c.HasEarlierData, err)
		}
	}
}

func TestDataOfAnotherNodeIsEvidenceUntilItIsRenamed(t *testing.T) {
	root := t.TempDir()
	expect := func(when string, refused, closed bool, change func(*node.StoreConfig)) {
		t.Helper()
		c := newStore(root)
		change(c)
		if err := CheckEarlierData(c); strings.Contains(fmt.Sprint(err), "data of node n1") != refused || c.HasEarlierData != closed {
			t.Errorf("%s: %v, %v", when, c.HasEarlierData, err)
		}
	}
	alone := func(*node.StoreConfig) {}
	d, err := disk.OpenDir(filepath.Join(root, "n1"), disk.Identity{Cluster: config.DefaultCluster, Set: "s1", Node: "n1"}, disk.Options{})
	testenv.Must(t, err)
	testenv.Must(t, d.SaveIdentity(func(id *disk.Identity) { id.ClusterID = "id" }))
	expect("while it runs", false, false, alone)
	testenv.Must(t, d.Close())
	expect("alone", true, false, alone)
	expect("with peers", false, true, func(c *node.StoreConfig) { c.Peers = make([]state.StoreNode, 3) })
	expect("with found_closed", false, false, func(c *node.StoreConfig) { c.FoundClosed = true })
	expect("joining", false, false, func(c *node.StoreConfig) { c.Bootstrap = false })
	expect("in its parent", true, false, func(c *node.StoreConfig) { c.Dir = root })
	testenv.Must(t, os.Rename(d.Path, d.Path+".old"))
	expect("renamed", false, false, alone)
	expect("renamed, in its parent", false, false, func(c *node.StoreConfig) { c.Dir = root })
	expect("inside it", true, false, func(c *node.StoreConfig) { c.Dir = filepath.Join(d.Path+".old", "seq1") })
}

func TestStoppedNeighborIsNoEvidenceIfBothClustersHaveNamesOfTheirOwn(t *testing.T) {
	root := t.TempDir()
	d, err := disk.OpenDir(filepath.Join(root, "n1"), disk.Identity{Cluster: "forum", Set: "s1", Node: "n1"}, disk.Options{})
	testenv.Must(t, err)
	testenv.Must(t, d.SaveIdentity(func(id *disk.Identity) { id.ClusterID = "id" }))
	testenv.Must(t, d.Close())
	for cluster, refused := range map[string]bool{"shop": false, "forum": true, config.DefaultCluster: true} {
		c := newStore(root)
		c.Cluster = cluster
		if err := CheckEarlierData(c); (err != nil) != refused || c.HasEarlierData {
			t.Errorf("cluster %s: %v, %v", cluster, c.HasEarlierData, err)
		}
	}
}
