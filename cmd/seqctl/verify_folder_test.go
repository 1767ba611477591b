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
	prod.Recovery.Ancestors = map[string]int64{"a": now.Add(-time.Minute).UnixMilli()}
	put("former.seqbackup", backuptest.New("former", "a").Backup(now.Add(-time.Hour)))
	put("prod.seqbackup", prod.Backup(now))
	put("staging.seqbackup", staging)
	expectRun(t, noServer, "", "verify "+dir, 0, "each is verified: prod, staging", "prod.seqbackup  good", "staging.seqbackup  good")

	staging[len(staging)-3] ^= 1
	put("staging.seqbackup", staging)
	out := expectRun(t, noServer, "", "verify "+dir, 1, "prod.seqbackup  good", "cluster staging cannot be restored")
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
	expectRun(t, noServer, "", "verify "+folder(intact), 0, "good: set s2, 1 keys", "warning: there is no backup of the first Set")
	expectRun(t, noServer, "", "verify "+folder(intact[:len(intact)-1]), 1, "cannot be read")
	// The folder of the first Set must restore the whole cluster.
	expectRun(t, noServer, "", "verify "+folder(first.Backup(time.Now())), 1, "no backup here covers these keys of set s2")
}
