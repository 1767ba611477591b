package deploytest_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

const advisedMargin = `a --margin of at least (\d+)`

// wipe loses the first machine's node with its data.
func (n *network) wipe(node *process) {
	node.kill()
	n.run("rm -rf 10.0.0.1/lib/data 10.0.0.1/shm/*")
}

// leaveTwoSets gives uid 500 to a second Set, which keeps running. Of the first Set, only saved/s1 is left.
func (n *network) leaveTwoSets() (second *process) {
	first := n.serve("")
	second = n.startSet(2)
	n.run(ctlAt(1) + "set move --from s1 --to s2 --range 100-1000 --yes;" + ctlAt(1) + "alloc 500 -n 300")
	n.run("mkdir saved;" + ctlAt(1) + "backup saved/s1 --set s1;" + ctlAt(1) + "alloc 7 -n 50000")
	n.wipe(first)
	return second
}

// falsifyJournal restores saved/b, loses that cluster, and overwrites the margin in the journal. It returns
// the last number of uid 7, and a function that repairs the journal as a refused command advises.
func (n *network) falsifyJournal() (last int64, repair func(refused string)) {
	n.save("saved/b", lostSet(), 0)
	node := n.startClosed("--found-closed")
	margin := n.find(n.run(ctlAt(1)+"restore --yes saved/b"), `already higher; margin (\d+)`)
	last = n.expectAbove(issued, 1)
	n.wipe(node)
	const setMargin = `sed -i 's/"margin":[0-9]*/"margin":%v/' %s`
	n.run(fmt.Sprintf(setMargin, terms.MaxSeq, "saved/.seqsvr-restores.json"))
	return last, func(refused string) {
		path := n.advice(refused, `the margin that its restore printed, in .*?(\S*saved/\S+)`)
		n.run(fmt.Sprintf(setMargin, margin, path))
	}
}

func TestAdviceOfRestore(t *testing.T) {
	restore := ctlAt(1) + "restore --yes "
	eachIsolated(t, map[string]func(*network){
		"BackupOfAClosedSet": func(n *network) {
			set := lostSet()
			set.Closed = "it was rolled back"
			n.save("saved/b", set, time.Hour)
			n.startClosed("--found-closed")
			n.runWithoutLowMargin(restore + "saved/b --margin " + n.advice(restore+"saved/b", advisedMargin))
			n.expectAbove(issued, 1)
		},
		"BackupFromTheFutureInAPipe": func(n *network) {
			n.save("b", lostSet(), -time.Hour)
			n.startClosed("--found-closed")
			n.advice("cat b | "+restore+"-", "save it to a file, which may be compressed with gzip")
			n.run("gzip b")
			n.runWithoutLowMargin(restore + "b.gz --margin " + n.advice(restore+"b.gz", advisedMargin))
			n.expectAbove(issued, 1)
		},
		"ClocksAreBehind": func(n *network) {
			n.save("saved/b", lostSet(), -time.Hour)
			n.startClosed("--found-closed")
			n.advice(restore+"saved/b", "correct the clocks")
			// Namespaces share the wall clock, so the backup's date moves back instead.
			n.save("saved/b", lostSet(), time.Hour)
			n.run(restore + "saved/b")
			n.expectAbove(issued+int64(growth.Margin(0, time.Hour)), 1)
		},
		"MarginsOverflow": func(n *network) {
			n.save("saved/b", lostSet(), time.Hour)
			huge := fmt.Sprint(restore, "saved/b --margin ", terms.MaxSeq/5*2)
			last := int64(issued)
			for range 2 {
				node := n.startClosed("--found-closed")
				n.run(huge)
				last = n.expectAbove(last, 1)
				n.wipe(node)
			}
			n.startClosed("--found-closed")
			n.advice(huge, "exceed the largest number.*omit --margin")
			n.run(restore + "saved/b")
			n.expectAbove(last, 1)
		},
		"FileOfAnotherCluster": func(n *network) {
			n.save("saved/own.seqbackup", lostSet(), 0)
			n.save("saved/staging.seqbackup", backuptest.New("staging", "other"), 0)
			before := n.run("cksum saved/*")
			n.startClosed("--found-closed")
			n.run(restore + n.advice(restore+"saved/staging.seqbackup", `name (\S+) instead`))
			n.expectAbove(issued, 1)
			n.run("cksum saved/*", before)
		},
		"SetWithoutABackup": func(n *network) {
			n.leaveTwoSets().kill()
			n.startClosed("--found-closed")
			text := n.advice(restore+"saved/s1", "no backup here covers.*")
			n.runWithoutLowMargin(restore + "saved/s1 " + n.find(text, `--exclude \S+`) +
				" --margin " + n.find(text, advisedMargin))
			n.expectAbove(50_000, 1)
			n.run(ctlAt(1) + "alloc 500 -o json | jq -e '.first > 300'")
		},
		"SetThatStillRuns": func(n *network) {
			second := n.leaveTwoSets()
			n.startClosed("--found-closed")
			n.run(ctlAt(2) + n.advice(restore+"saved/s1", `seqctl (backup [^)]*--set s2)`) + " saved/s2")
			second.kill()
			n.run(restore + "saved/s1 saved/s2")
			n.expectAbove(50_000, 1)
			n.run(ctlAt(1) + "alloc 500 -o json | jq -e '.first > 300'")
		},
		"SpacesThatDiffer": func(n *network) {
			set := lostSet()
			set.Rooms["conv"] = issued
			n.save("saved/b", set, 0)
			node := n.startClosed("--found-closed --spaces uid:uid,orders:name,conv:uid")
			n.advice(restore+"saved/b", "bootstrap the cluster without that space")
			n.wipe(node)
			node = n.startClosed("--found-closed --spaces uid:uid,orders:name")
			mapping := n.advice(restore+"saved/b", `set redis_databases to (\S+)`)
			stop(node)
			n.startClosed("--spaces uid:uid,orders:name --redis-databases " + mapping)
			n.run(restore + "saved/b")
			n.run(fmt.Sprintf("test $(redis-cli -h 10.0.0.1 -p 7379 INCR room) -gt %d", issued))
		},
		"OpenCluster": func(n *network) {
			set := lostSet()
			set.UIDs = map[uint64]terms.Seq{8: 1} // Uid 7 was first used after the backup.
			n.save("saved/b", set, 0)
			n.serve("")
			n.run(restore + "saved/b " + n.advice(restore+"saved/b", `pass (\S+) if it has lost data`))
			n.expectAbove(growth.BaseMargin, 1)
		},
		"DamagedJournal": func(n *network) {
			n.save("saved/b", lostSet(), 0)
			node := n.startClosed("--found-closed")
			n.run(restore + "saved/b")
			n.run(ctlAt(1) + "alloc 7 -n 1000000")
			last := n.expectAbove(issued, 1)
			n.wipe(node)
			n.startClosed("--found-closed")
			n.run("truncate -s 5 saved/.seqsvr-restores.json")
			text := n.advice(restore+"saved/b", ".*move it aside.*")
			n.run("mv " + n.find(text, `journal (\S+):`) + " aside;" + restore + "saved/b")
			n.run(asCommand(n.find(text, "run (.*) once more")) + " --yes saved/b")
			n.expectAbove(last, 1)
		},
		"WrongMarginInTheJournal": func(n *network) {
			last, repair := n.falsifyJournal()
			n.startClosed("--found-closed")
			repair(restore + "saved/b")
			n.run(restore + "saved/b")
			n.expectAbove(last, 1)
		},
		"CounterThatOutgrewTheMargin": func(n *network) {
			n.save("saved/b", lostSet(), 0)
			n.startClosed("--found-closed")
			n.run(restore+"saved/b", "or import its value", "make a new backup now")
			n.run(fmt.Sprintf("echo 7,%d | %s import -; %[2]s backup saved/new", 2*issued, ctlAt(1)))
			n.expectNext(2*issued + 1)
		},
		"NoTemporaryDirectory": func(n *network) {
			n.serve("")
			n.startSet(2)
			n.run(ctlAt(1) + "set move --from s1 --to s2 --range 0-10 --yes;" + ctlAt(1) + "backup chat.seqbackup")
			last := n.expectAbove(0, 1)
			n.advice("TMPDIR=missing "+restore+"--merge chat.seqbackup.s2", "set TMPDIR to a writable directory")
			n.run("mkdir tmp; TMPDIR=tmp " + restore + "--merge chat.seqbackup.s2")
			n.expectAbove(last, 1)
		},
	})
}

func TestAdviceOfReopen(t *testing.T) {
	reopen := ctlAt(1) + "reopen --yes "
	eachIsolated(t, map[string]func(*network){
		"NoData": func(n *network) {
			n.startClosed("--found-closed")
			n.advice(reopen+n.advice(reopen, `--age \w+`), "pass a --margin above every number ever issued")
			n.run(fmt.Sprint(reopen, "--margin ", issued+1))
			n.expectAbove(issued, 1)
		},
		"NewerBackupAndAnEarlierReopen": func(n *network) {
			node := n.serve("--backup-dir backups")
			stop(node)
			n.run("cp -a 10.0.0.1/lib/data image")
			startAll(node)
			const grown = 100_000_000 // The default margin for a day covers this, and the least one does not.
			n.run(fmt.Sprint(ctlAt(1), "advance 7 --to ", grown))
			n.eventually("seqctl verify backups | grep ' 1 keys'")
			rollBack := func() {
				n.wipe(node)
				n.run("cp -a image 10.0.0.1/lib/data")
				node = n.startClosed("--backup-dir backups")
			}
			rollBack()
			margin := n.advice(reopen+"--age 24h", advisedMargin)
			if advised, _ := strconv.ParseUint(margin, 10, 64); advised < growth.Margin(0, 24*time.Hour) {
				n.Fatalf("the advised margin of %d is below the default", advised)
			}
			n.runWithoutLowMargin(reopen + "--margin " + margin)
			last := n.expectAbove(grown, 1)

			rollBack()
			n.run(reopen+"--margin "+margin, "take a backup and restore it with --close")
			n.run("mkdir saved;" + ctlAt(1) + "backup saved/b;" + ctlAt(1) + "restore saved/b --close --yes")
			n.expectAbove(last, 1)
		},
	})
}

func TestAdviceOfRecover(t *testing.T) {
	line := func(flags string) string { return recoverLine(&process{line: plain(1, "n1", "")}, flags) }
	// recovered recovers with the flags, and checks the result.
	recovered := func(n *network, flags string) {
		n.runWithoutLowMargin(line(flags))
		n.serve("")
		n.expectAbove(issued, 1)
	}
	eachIsolated(t, map[string]func(*network){
		"WrongMarginInTheJournal": func(n *network) {
			last, repair := n.falsifyJournal()
			repair(line("--backup saved/b"))
			n.runWithoutLowMargin(line("--backup saved/b"))
			n.serve("")
			n.expectAbove(last, 1)
		},
		"UnknownAge": func(n *network) {
			set := lostSet()
			set.Closed = "it was rolled back"
			n.save("saved/b", set, time.Hour)
			recovered(n, "--backup saved/b --margin "+n.advice(line("--backup saved/b"), advisedMargin))
		},
		"UnreadableBackup": func(n *network) {
			n.save("saved/old.seqbackup", lostSet(), 24*time.Hour)
			n.run("echo damaged > saved/new.seqbackup")
			text := n.advice(line("--backup saved"), "make it readable.*")
			recovered(n, "--backup saved "+n.find(text, `--exclude [^ ,]+`)+" --margin "+n.find(text, advisedMargin))
		},
		"WrongFolderAndCluster": func(n *network) {
			n.save("saved/b.seqbackup", lostSet(), 0)
			n.advice("mkdir empty;"+line("--backup empty"), "name a folder")
			name := n.advice(line("--backup saved --cluster typo"), `one of cluster (\S+) .*correct the setting cluster`)
			recovered(n, "--backup saved --cluster "+name)
		},
		"DataOfANewerRelease": func(n *network) {
			set := lostSet()
			set.Version = state.MaxVersion + 1
			n.save("saved/b", set, 0)
			restore := n.advice(line("--backup saved/b"), "on empty directories with found_closed, and run (.*)")
			n.startClosed("--found-closed")
			n.run(asCommand(restore) + " --yes saved/b")
			n.expectAbove(issued, 1)
		},
		"DataOfAnotherUser": func(n *network) {
			n.save("saved/b", lostSet(), 0)
			n.run("mkdir 10.0.0.1/lib/data; chown -R 65534 10.0.0.1 saved; cp $(command -v seqsvr) .")
			user := n.advice(line("--backup saved/b"), `belongs to user (\d+),.*run this command as that user`)
			asOwner := strings.NewReplacer("exec seqsvr", "exec setpriv --reuid "+user+" ./seqsvr").Replace
			n.run(asOwner(line("--backup saved/b")))
			awaitReady(n.start(asOwner(plain(1, "n1", ""))))
			n.expectAbove(issued, 1)
		},
		"PeersHaveBootstrappedAgain": func(n *network) {
			n.save("saved/b", lostSet(), 0)
			n.startPlain("")
			stop(n.nodes[0])
			recovery := recoverLine(n.nodes[0], "--backup saved/b")
			n.eventually(recovery + " 2>&1 | grep 'stop its nodes and move their data aside'")
			stop(n.nodes[1:]...)
			n.run("for host in 10.0.0.2 10.0.0.3; do mv $host/lib/data $host/lib/aside; done;" + recovery)
			startAll(n.nodes...)
			n.expectAbove(issued, 2)
		},
		"PeersStillRunTheSet": func(n *network) {
			n.startPlain("")
			last := n.expectAbove(0, 1)
			stop(n.nodes[0])
			n.eventually(recoverLine(n.nodes[0], "") + " 2>&1 | grep 'start this node with seqsvr run, on an empty'")
			n.wipe(n.nodes[0])
			startAll(n.nodes[0])
			n.expectAbove(last, 1)
		},
	})
}
