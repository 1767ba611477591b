package deploytest_test

import (
	"net/http"
	"testing"
	"time"
)

func TestBackupLeavesTheDiskReserveToTheStore(t *testing.T) {
	isolated(t, func(n *network) {
		n.run("mkdir small; mount -t tmpfs -o size=128m none small")
		const flags = "--data small/n1 --backup-every 1s "
		node := n.serve(flags)
		n.expectNext(1)
		n.eventually("ls small/n1/backups/*.seqbackup")

		n.run("fallocate -l $(($(df -k --output=avail small | tail -1) - 6144))K small/filler")
		n.eventually(ctlAt(1) + "status -o json | grep 'backups fail on n1: the backup was skipped'")
		n.expectNext(2)

		// Another disk has no such limit.
		stop(node)
		n.serve(flags + "--backup-dir elsewhere")
		n.eventually("ls elsewhere/*.seqbackup")
	})
}

func TestRolledBackNodeIssuesNothingWhileItAsksTheBucket(t *testing.T) {
	isolated(t, func(n *network) {
		bucket := n.startBucket()
		node := n.serve(`--data disk --backup-every 1s --backup-url "` + bucket.URL + `"`)
		stop(node)
		n.run("cp -a disk image")
		startAll(node)
		n.expectNext(1)
		// These commits put the backup well ahead of the entries that a restart adds to the image.
		n.run(ctlAt(1) + "--space conv alloc $(seq -f name%g 20); for i in $(seq 20); do " + ctlAt(1) + "--space conv alloc name1; done")
		n.eventually(`seqctl verify "` + bucket.URL + `" | grep ' 21 keys'`)
		stop(node)
		n.run("rm -r disk; mv image disk; rm -f 10.0.0.1/shm/*")

		answer := make(chan struct{})
		bucket.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
			select {
			case <-answer:
			case <-r.Context().Done():
			case <-time.After(waitTimeout):
			}
			return false
		})
		node.start()
		node.logged("waiting for the backups")
		n.run("! " + ctlAt(1) + "--timeout 1s alloc 7")
		close(answer)
		n.awaitClosed()
	})
}

func TestOrdinaryConvSurvivesTheDefaultAndARecovery(t *testing.T) {
	isolated(t, func(n *network) {
		expectExact := func(exact string) {
			n.Helper()
			n.eventually(ctlAt(1) + "status --check")
			n.run(ctlAt(1) + "space list | grep '^conv  *names  *" + exact + "'")
		}
		node := n.serve("--data old/n1 --spaces uid:uid,conv:name")
		n.run(ctlAt(1) + "--space conv alloc a; " + ctlAt(1) + "backup old.seqbackup")
		stop(node)
		for _, flags := range []string{"", "--spaces uid:uid,conv:name:exact"} {
			node = n.serve("--data old/n1 " + flags)
			expectExact("no")
			stop(node)
		}

		n.run(recoverLine(&process{line: plain(1, "n1", "--data recovered/n1")}, "--backup old.seqbackup"))
		node = n.serve("--data recovered/n1")
		expectExact("no")
		stop(node)

		n.serve("--data new/n1")
		expectExact("yes")
	})
}
