package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// awaitAudit waits for an entry with the given text, and returns the whole audit log.
func awaitAudit(t *testing.T, server, text string) (log string) {
	t.Helper()
	testenv.Eventually(t, time.Minute, "the audit entry "+text, func() bool {
		log = expectRun(t, server, "", "audit -o json", 0)
		return strings.Contains(log, text)
	})
	return log
}

func startUpgraded(t *testing.T, o cluster.Options) (server string) {
	server = cluster.StartFor(t, o).Endpoints().RPC
	awaitUpgrade(t, server)
	return server
}

// awaitUpgrade waits until a new cluster has raised its version.
func awaitUpgrade(t *testing.T, server string) {
	t.Helper()
	testenv.Eventually(t, time.Minute, "the cluster version", func() bool {
		var out strings.Builder
		runUntil(t.Context(), []string{"--server", server, "status", "-o", "json"}, nil, &out, &out)
		return strings.Contains(out.String(), fmt.Sprintf(`"cluster_version":%d`, state.MaxVersion))
	})
}

func TestJumpLimitHoldsUntilItIsForcedAndSurvivesARestore(t *testing.T) {
	t.Parallel()
	server := startUpgraded(t, cluster.Options{Stores: 1, Allocs: 3})
	expectRun(t, server, "", "space add chat:name --exact", 0)
	expectRun(t, server, "", "space set chat --max-jump 1000", 0, "limits jumps to 1000")
	expectRun(t, server, "", "--space chat advance room --to 1001", 2, "max_jump", "--force")
	expectRun(t, server, "", "--space chat advance room --to 1001 --force", 0, "raised from 0 to 1001")

	var rows strings.Builder
	for i := range 5000 { // several batches, for all nodes
		fmt.Fprintf(&rows, "room%d,%d\n", i, 5_000_000+i)
	}
	expectRun(t, server, rows.String(), "--space chat import - --dry-run", 1, "5000 rejected")
	expectRun(t, server, "a,5\nb,5000\n", "--space chat import -", 1, "nothing was imported", "1 rejected by max_jump")
	expectRun(t, server, "", "--space chat current a -o json", 0, `"current":0`)
	expectRun(t, server, "a,5\nb,5000\n", "--space chat import - --skip-invalid", 1, "1 raised", "1 rejected")
	expectRun(t, server, "a,1005\n", "--space chat import -", 0, "1 raised")
	expectRun(t, server, "", "space set chat --max-jump 9999999999999999999", 1, "above the largest number")
	expectRun(t, server, rows.String(), "--space conv import -", 0, "5000 raised")
	expectRun(t, server, rows.String(), "--space chat import - --force", 0, "5000 raised")
	log := awaitAudit(t, server, "forced past max_jump, in space chat")
	if got := strings.Count(log, "5000 counters, up to 5004999"); got != 2 {
		t.Errorf("two imports have %d entries:\n%s", got, log)
	}

	file := filepath.Join(t.TempDir(), "b")
	expectRun(t, server, "", "backup "+file, 0)
	server = startUpgraded(t, cluster.Options{Stores: 1})
	expectRun(t, server, "", "restore --merge --timeout 1m --yes --margin 2000 "+file, 0)
	expectRun(t, server, "", "--space chat current room -o json", 0, `"current":3001`)
	expectRun(t, server, "", "space list -o json", 0, `"max_jump":1000`)
	expectRun(t, server, "", "space set chat --max-jump 0", 0, "does not limit")
	expectRun(t, server, "", "--space chat advance room --to 9000", 0)
}

func TestMistakenAdvancesAreAuditedAndLeaveAnEarlierBackup(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	backups := func() []string {
		names, _ := filepath.Glob(filepath.Join(dir, "*.seqbackup"))
		return names
	}
	server := cluster.StartFor(t, cluster.Options{Stores: 1, Store: func(c *node.StoreConfig) { c.BackupDir, c.BackupKeep = dir, 1 }}).Endpoints().RPC
	testenv.Eventually(t, time.Minute, "the first backup", func() bool { return len(backups()) > 0 })
	first := backups()[0]
	for key := range 3 {
		before := backups()
		expectRun(t, server, "", fmt.Sprintf("advance %d --to 1767100000000000000", key), 0)
		testenv.Eventually(t, time.Minute, "a triggered backup", func() bool {
			now := backups()
			return now[len(now)-1] != before[len(before)-1]
		})
	}
	awaitAudit(t, server, "from 0 to 1767100000000000000")
	if kept := backups(); kept[0] != first {
		t.Errorf("%s is gone: %q", first, kept)
	}
}

func TestImportsAndAdvancesStoreNoName(t *testing.T) {
	t.Parallel()
	server := startUpgraded(t, cluster.Options{Stores: 1, Allocs: 1})
	fingerprint := func(name string) string { // as docs/operate/security.md defines it
		sum := sha256.Sum256([]byte("conv\x00" + name))
		return fmt.Sprintf("conv #%x", sum[:16])
	}
	expectRun(t, server, "alice@example.org,57\n", "--space conv import -", 0)
	expectRun(t, server, "", "--space conv advance bob@example.org --to 5000000", 0)
	expectRun(t, server, "", "space set conv --max-jump 10", 0)
	expectRun(t, server, "", "--space conv advance carol@example.org --to 11", 2, "max_jump")
	expectRun(t, server, "", "advance 42 --to 5000000", 0)
	for _, text := range []string{
		"from 0 to 57, in space conv", fingerprint("bob@example.org"), fingerprint("carol@example.org"), "uid 42",
	} {
		awaitAudit(t, server, text)
	}
	file := filepath.Join(t.TempDir(), "b")
	expectRun(t, server, "", "backup "+file, 0)
	saved, err := os.ReadFile(file)
	testenv.Must(t, err)
	if !bytes.Contains(saved, []byte(fingerprint("bob@example.org"))) || bytes.Contains(saved, []byte("example.org")) {
		t.Error("the backup has a name, or lacks the audit log")
	}
}
