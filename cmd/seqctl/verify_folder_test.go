package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
)

// noServer is an address for commands that need no cluster.
const noServer = "127.0.0.1:1"

func TestVerifyChecksEachClusterOfAFolder(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	put := func(name string, content []byte) {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	prod, staging := backuptest.New("prod", "b"), backuptest.New("staging", "c").Backup(now)
	put("prod.seqbackup", prod.Backup(now))
	put("staging.seqbackup", staging)
	expectRun(t, noServer, "", "verify "+dir, 0, "each is verified: prod, staging", "prod.seqbackup  good", "staging.seqbackup  good")

	staging[len(staging)-3] ^= 1
	put("staging.seqbackup", staging)
	out := expectRun(t, noServer, "", "verify "+dir, 1, "prod.seqbackup  good", "cluster staging cannot be recovered")
	if strings.Contains(out, "staging.seqbackup  good") {
		t.Error(out)
	}
}

func TestVerifyTakesAFolderWithoutTheFirstSetAndSaysSo(t *testing.T) {
	first, second := backuptest.New("prod", "a"), backuptest.New("prod", "a")
	second.Genesis.Set, second.Genesis.BootstrapID, second.Genesis.Directory, second.Directory = "s2", "a-s2", false, nil
	d, moved := first.Directory, sets.Whole(first.Spaces()[0])
	testenv.Must(t, d.CreateSet("s2", []string{noServer}))
	var err error
	d.Map, err = d.Map.Give(moved, "s1", "s2")
	testenv.Must(t, err)
	for _, s := range []*backuptest.Set{first, second} {
		s.Published, s.Ranges = d.Published, sets.Normal(d.Map.Owned(s.Genesis.Set))
	}
	second.UIDs[7] = 5
	folder := func(content []byte) string { return filepath.Dir(write(t, "only.seqbackup", string(content))) }

	intact := second.Backup(time.Now())
	expectRun(t, noServer, "", "verify "+folder(intact), 0, "good: set s2, 1 keys", "warning: the first Set of cluster prod (ID a) is assumed to run")
	expectRun(t, noServer, "", "verify "+folder(intact[:len(intact)-1]), 1, "cannot be read")
	// The folder of the first Set must restore the whole cluster.
	expectRun(t, noServer, "", "verify "+folder(first.Backup(time.Now())), 1, "no usable backup of Set s2")
}

func TestVerifyOfAFileFailsIfItsNeighborStopsARecovery(t *testing.T) {
	file := write(t, "old.seqbackup", string(backuptest.New("prod", "a").Backup(time.Now().Add(-time.Hour))))
	expectRun(t, noServer, "", "verify "+file, 0, "plan for cluster prod", "good")
	damaged := filepath.Join(filepath.Dir(file), "new.seqbackup")
	testenv.Must(t, os.WriteFile(damaged, []byte("damaged"), 0o600))
	expectRun(t, noServer, "", "verify "+file, 1, "--exclude "+damaged)
	expectRun(t, noServer, "", "verify "+file+" --exclude "+damaged, 0, "good")

	future := write(t, "future.seqbackup", string(backuptest.New("prod", "a").Backup(time.Now().Add(time.Hour))))
	expectRun(t, noServer, "", "verify "+future, 1, "in the future")
	expectRun(t, noServer, "", "verify --margin 5000000 "+future, 0)
}
