package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/growth"
	"github.com/seqsvr/seqsvr/internal/spaceconf"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestAdvisedMarginIsNotBelowTheDefault(t *testing.T) {
	t.Parallel()
	const age = 24 * time.Hour
	set := backuptest.New("dev", "a")
	set.UIDs = map[uint64]terms.Seq{7: 1}
	file := write(t, "old.seqbackup", string(set.Backup(time.Now().Add(-age))))
	damaged := filepath.Join(filepath.Dir(file), "new.seqbackup")
	testenv.Must(t, os.WriteFile(damaged, []byte("damaged"), 0o600))
	server := cluster.StartFor(t, cluster.Options{Stores: 1}).Endpoints().RPC
	restore := "restore --timeout 1m --yes " + file

	_, _, refusal := ctl(server, strings.Fields(restore)...)
	advice := regexp.MustCompile(`(--exclude [^ ,]+).* --margin of at least (\d+)`).FindStringSubmatch(refusal)
	if advice == nil {
		t.Fatalf("no advice in %q", refusal)
	}
	margin, err := strconv.ParseUint(advice[2], 10, 64)
	if err != nil || margin < growth.Margin(0, age) {
		t.Fatalf("the advised margin is below the default: %s", refusal)
	}
	restore += " " + advice[1] + " --margin "
	if code, _, errs := ctl(server, strings.Fields(restore+advice[2])...); code != 0 || strings.Contains(errs, "below") {
		t.Fatalf("exit %d: %s", code, errs)
	}
	expectRun(t, server, "", "alloc 7 -o json", 0, `"first":`+strconv.FormatUint(margin+2, 10))
	expectRun(t, server, "", restore+"10000", 0, "--margin 10000 is below the default of ")
}

func TestImportedConversationContinuesInChat(t *testing.T) {
	t.Parallel()
	server := cluster.StartFor(t, cluster.Options{Stores: 1, Spaces: spaceconf.Development()}).Endpoints().RPC
	page, err := os.ReadFile("../../docs/use/import-export.md")
	testenv.Must(t, err)
	command := regexp.MustCompile(`FROM conversations.*\| seqctl (.*)`).FindSubmatch(page)
	if command == nil {
		t.Fatal("the manual imports no conversations")
	}
	expectRun(t, server, "id\tmax_seq\nsi_7_8\t5000\n", string(command[1]), 0)
	expectRun(t, server, "", "--space chat alloc si_7_8 -o json", 0, `"first":5001`)

	expectRun(t, server, "si_7_9,5000\n", "import -", 0, "pass --space chat")
	expectRun(t, server, "si_7_9,5000\n", "import - --space chat", 0)
	expectRun(t, server, "", "--space chat alloc si_7_9 -o json", 0, `"first":5001`)
	expectRun(t, server, "", "--space rooms alloc lobby", 2, "seqctl space add")
}

func TestImportReadsUnquotedNamesOfEarlierExports(t *testing.T) {
	t.Parallel()
	server := cluster.StartFor(t, cluster.Options{Stores: 1}).Endpoints().RPC
	hash := strings.Repeat("ab", 16)
	expectRun(t, server, "key,number\n"+hash+"@groups,5\n", "import -", 0, "makes it a name")
	expectCurrent(t, server, hash+"@groups", 5)
	expectRun(t, server, "key,fingerprint,number\n"+hash+"@conv,,6\n", "import -", 0)
	expectCurrent(t, server, hash+"@conv", 6)
}
