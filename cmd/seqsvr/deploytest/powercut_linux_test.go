package deploytest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/powercut"
)

func TestFilesReportedAsWrittenSurviveAPowerCut(t *testing.T) {
	if err := powercut.Probe(); err != nil {
		t.Skip(err)
	}
	isolated(t, func(n *network) {
		disk, err := powercut.Mount(filepath.Join(n.dir, "disk"))
		n.must(err)
		defer func() { n.must(disk.Unmount()) }()
		// Each step gets its own cut, because any later sync would commit its directory entries too.
		survives := func(file string) {
			n.Helper()
			const list = "find disk -type f ! -path '*/.init-*' -exec cksum {} + | sort -k 3"
			before := n.run(list, file)
			n.must(disk.Cut())
			n.must(disk.Restore())
			if after := n.run(list); after != before {
				n.Errorf("%s: the disk had\n%s\nand after the power cut\n%s", file, before, after)
			}
		}

		n.must(os.WriteFile(filepath.Join(n.dir, "disk/unsynced"), []byte("x"), 0o600))
		n.must(disk.Cut())
		n.must(disk.Restore())
		n.run("test ! -e disk/unsynced")

		n.run("seqsvr init --out disk/new/cluster --nodes n1=10.0.0.1")
		survives("admin/env")
		n.run("seqctl certs init disk/a/pki --cluster chat")
		survives("pki/ca.key")
		n.run("seqctl certs client alice --dir disk/a/pki")
		survives("alice.key")

		node := n.start(on("10.0.0.1", "seqsvr run --data /var/lib/first"))
		awaitReady(node)
		n.run(on("10.0.0.1", "seqctl alloc 1"))
		for _, to := range []string{"100", "900"} { // The second backup replaces the first.
			n.run(on("10.0.0.1", "seqctl advance 1 --to "+to))
			n.run(on("10.0.0.1", "seqctl backup disk/chat.seqbackup"))
			survives("chat.seqbackup")
		}
		n.run(on("10.0.0.1", "seqctl export > disk/uids.csv"))
		survives("uids.csv")
		node.kill()

		node = n.start(on("10.0.0.1", "seqsvr run --data /var/lib/first --backup-dir disk/b/scheduled"))
		n.eventually("ls disk/b/scheduled/*.seqbackup")
		n.await("the backup's log line", func() bool { return strings.Contains(node.Log(), "backup made") })
		node.kill()
		survives("scheduled/")

		n.run(on("10.0.0.2", "seqsvr recover --data /var/lib/second --node n2 --backup disk/chat.seqbackup --margin 100000 --yes --no-start"))
		survives("s1-n2-")
	})
}
