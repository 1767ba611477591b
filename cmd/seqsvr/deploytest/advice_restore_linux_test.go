package deploytest_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

const advisedMargin = `a --margin of at least (\d+)`

// wipe loses the first machine's node with its data.
func (n *network) wipe(node *process) {
	node.kill()
	n.run("rm -rf 10.0.0.1/lib/data 10.0.0.1/shm/*")
}

// earlierMargin is what an earlier release has added in a recovery from saved/b, which only its journal has recorded.
const earlierMargin = 9_000_000

func (n *network) writeJournal(path string, margin terms.Seq) {
	n.run(fmt.Sprintf(`echo '[{"time_ms":%d,"cluster":%q,"margin":%d}]' > %s`, time.Now().UnixMilli(), lostSet().Genesis.Cluster, margin, path))
}

func TestAdviceOfRestore(t *testing.T) {
	restore := ctlAt(1) + "restore --merge --yes "
	eachIsolated(t, map[string]func(*network){
		"BackupOfAClosedSet": func(n *network) {
			set := lostSet()
			set.Closed = "it was rolled back"
			n.save("saved/b", set, time.Hour)
			n.serve("")
			n.runWithoutLowMargin(restore + "saved/b --margin " + n.advice(restore+"saved/b", advisedMargin))
			n.expectAbove(issued, 1)
		},
		"BackupFromTheFutureInAPipe": func(n *network) {
			n.save("b", lostSet(), -time.Hour)
			n.serve("")
			n.advice("cat b | "+restore+"-", "save it to a file, which may be compressed with gzip")
			n.run("gzip b")
			n.runWithoutLowMargin(restore + "b.gz --margin " + n.advice(restore+"b.gz", advisedMargin))
			n.expectAbove(issued, 1)
		},
		"ClocksAreBehind": func(n *network) {
			n.save("saved/b", lostSet(), -time.Hour)
			n.serve("")
			n.advice(restore+"saved/b", "correct the clocks")
			// Namespaces share the wall clock, so the backup's date moves back instead.
			n.save("saved/b", lostSet(), time.Hour)
			n.run(restore + "saved/b")
			n.expectAbove(issued+int64(growth.Margin(0, time.Hour)), 1)
		},
		"SpacesThatDiffer": func(n *network) {
			set := lostSet()
			set.Rooms["conv"] = issued
			n.save("saved/b", set, 0)
			node := n.serve("--spaces uid:uid,orders:name,conv:uid --backup-dir=")
			n.advice(restore+"saved/b", "use a cluster that lacks that space")
			n.wipe(node)
			n.serve("--spaces uid:uid,orders:name")
			mapping := n.advice(restore+"saved/b", `run seqctl (redis map --yes .+)`)
			n.run(ctlAt(1) + "space add conv:name;" + ctlAt(1) + mapping)
			n.run(restore + "saved/b")
			n.run(fmt.Sprintf("test $(redis-cli -h 10.0.0.1 -p 7379 INCR room) -gt %d", issued))
		},
		"CounterThatOutgrewTheMargin": func(n *network) {
			n.save("saved/b", lostSet(), 0)
			n.serve("")
			n.run(restore+"saved/b", "or import its value", "make a new backup now")
			n.run(fmt.Sprintf("echo 7,%d | %s import -; %[2]s backup saved/new", 2*issued, ctlAt(1)))
			n.expectNext(2*issued + 1)
		},
	})
}

func TestAdviceOfReopen(t *testing.T) {
	reopen := ctlAt(1) + "reopen --yes "
	eachIsolated(t, map[string]func(*network){
		"NoData": func(n *network) {
			node := n.startEmpty()
			n.advice(reopen+n.advice(reopen, `--age \w+`), status.NoBackupRunbook)
			stop(node)
			n.run(recoverLine(node, fmt.Sprint("--exclude s1 --margin ", issued)))
			startAll(node)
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
			n.run(reopen+"--margin "+margin, recovery.UnrecordedAdvice)
			stop(node)
			n.run(recoverLine(node, "--margin "+margin))
			startAll(node)
			n.expectAbove(last, 1)
		},
	})
}

func TestAdviceOfRecover(t *testing.T) {
	line := recoverFirst
	// recovered recovers with the flags, and checks the result.
	recovered := func(n *network, flags string) {
		n.runWithoutLowMargin(line(flags))
		n.serve("")
		n.expectAbove(issued, 1)
	}
	eachIsolated(t, map[string]func(*network){
		"WrongMarginInTheJournal": func(n *network) {
			n.save("saved/b", lostSet(), 0)
			n.writeJournal("saved/.seqsvr-restores.json", terms.MaxSeq)
			n.writeJournal(n.advice(line("--backup saved/b"), `the margin that its restore printed, in (\S+)`), earlierMargin)
			n.runWithoutLowMargin(line("--backup saved/b"))
			n.serve("")
			n.expectAbove(issued+earlierMargin, 1)
		},
		"DamagedJournal": func(n *network) {
			n.save("saved/b", lostSet(), 0)
			n.run("echo '[{' > saved/.seqsvr-restores.json")
			n.run("mv " + n.advice(line("--backup saved/b"), `journal (\S+):.*move it aside`) + " aside")
			n.run(line("--backup saved/b"))
			n.run(line(fmt.Sprint("--margin ", earlierMargin)))
			n.serve("")
			n.expectAbove(issued+earlierMargin, 1)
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
			restore := n.advice(line("--backup saved/b"), "a backup that predates the upgrade.* with (.*)")
			old := lostSet()
			old.UIDs[7] = 1
			n.save("old/b", old, time.Hour)
			n.run(line("--backup old/b"))
			n.serve("")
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
			command := recoverLine(n.nodes[0], "--backup saved/b")
			n.eventually(command + " 2>&1 | grep 'still runs Set s1.*stop its stores'")
			stop(n.nodes[1:]...)
			n.run("for host in 10.0.0.2 10.0.0.3; do mv $host/lib/data $host/lib/aside; done;" + command)
			startAll(n.nodes...)
			n.expectAbove(issued, 2)
		},
		"PeersStillRunTheSet": func(n *network) {
			n.startPlain("")
			last := n.expectAbove(0, 1)
			stop(n.nodes[0])
			n.eventually(recoverLine(n.nodes[0], "") + " 2>&1 | grep 'start this node as usual, on an empty'")
			n.wipe(n.nodes[0])
			startAll(n.nodes[0])
			n.expectAbove(last, 1)
		},
	})
}
