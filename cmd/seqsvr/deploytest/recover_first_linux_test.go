package deploytest_test

import (
	"testing"
)

func TestFirstSetIsRecoveredFromDataThatPredatesMigrations(t *testing.T) {
	isolated(t, func(n *network) {
		first := n.start(plain(1, "n1", ""))
		awaitReady(first)
		n.startSet(2)
		n.run(ctlAt(1) + "set move --from s1 --to s2 --range 0-1000 --yes;" + ctlAt(1) + "advance 7 --to 90000000")
		n.run("mkdir b;" + ctlAt(1) + "backup b/chat.seqbackup; mv b/chat.seqbackup.s2 aside")
		third := n.startSet(3)
		n.run(ctlAt(1) + "set move --from s2 --to s1 --range 0-100 --yes")
		n.run(ctlAt(1) + "set move --from s1 --to s3 --range 1000-2000 --yes;" + ctlAt(1) + "alloc 1500")
		last := n.expectAbove(90_000_000, 1)
		first.kill()
		n.run("rm -r 10.0.0.1/lib/data 10.0.0.1/shm/*")

		line := recoverLine(first, "--backup b")
		stop(third)
		n.fails(line, "no leader of Set s3 answers")
		awaitReady(third.start())
		n.fails(line, "no backup here covers these keys of set s1: uid:0-100")
		n.run("mv aside b/chat.seqbackup.s2")
		n.run(line, "taking the key ranges")
		n.run(line)
		awaitReady(first.start())

		last = n.expectAbove(last, 1)
		n.run(ctlAt(1)+"-o json alloc 1500", `"first":2,`)
		n.run(ctlAt(1) + "set move --from s1 --to s3 --range 0-100 --yes")
		n.expectAbove(last, 3)
	})
}

// The backup knows no other Set, and a first recovery has closed. The cluster requires logins.
func TestFirstSetFindsTheOthersThroughTheirBackups(t *testing.T) {
	isolated(t, func(n *network) {
		first := n.start(plain(1, "n1", ""))
		awaitReady(first)
		awaitReady(n.start(plain(2, "n2", "--set s2 --directory 10.0.0.1:7110")))
		n.run(ctlAt(1) + "user add admin --role admin | grep -o 'seq_[^ ]*' >token")
		ctl := func(i int) string { return "SEQ_TOKEN=$(head -1 token) " + ctlAt(i) }
		n.run("mkdir b;" + ctl(1) + "backup b/s1.seqbackup")
		n.eventually(ctl(1) + "set create s2 --stores 10.0.0.2:7110")
		n.run(ctl(1) + "set move --from s1 --to s2 --range 0-1000 --yes;" + ctl(1) + "alloc 7")
		first.kill()
		n.run("rm -r 10.0.0.1/lib/data 10.0.0.1/shm/*")
		n.run(recoverLine(first, "--backup b"))
		first.start()
		n.eventually(ctl(1) + "status | grep 'which Set s2 owns'")
		first.kill()

		n.run(ctl(2) + "backup b/s2.seqbackup --set s2")
		n.run(recoverLine(first, "--backup b"), "has no Sets but s1, s2")
		awaitReady(first.start())
		n.run(ctl(1)+"-o json alloc 7", `"first":2,`)
		n.run(ctl(1) + "alloc 5000")
	})
}

// The ranges end as the backup has them, and the first Set's backups know nothing of the other's recovery.
func TestFirstSetKeepsAMarginThatItsKeysGainedInAnotherSet(t *testing.T) {
	isolated(t, func(n *network) {
		first := n.start(plain(1, "n1", ""))
		awaitReady(first)
		second := n.startSet(2)
		n.run("mkdir b;" + ctlAt(1) + "alloc 7;" + ctlAt(1) + "backup b/chat.seqbackup")
		n.run(ctlAt(1) + "set move --from s1 --to s2 --range 0-100 --yes")
		stop(second)
		n.run(recoverLine(second, "--margin 5000000000"))
		awaitReady(second.start())
		n.expectAbove(5_000_000_000, 2)
		n.run(ctlAt(1) + "set move --from s2 --to s1 --range 0-100 --yes")
		last := n.expectAbove(5_000_000_000, 1)
		first.kill()
		n.run("rm -r 10.0.0.1/lib/data 10.0.0.1/shm/*")

		n.run(recoverLine(first, "--backup b"))
		awaitReady(first.start())
		n.expectAbove(last, 1)
	})
}
