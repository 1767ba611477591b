package deploytest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// recoverLine turns the command of a node into that of its recovery.
func recoverLine(p *process, flags string) string {
	return strings.Replace(p.line, "seqsvr run", "seqsvr recover --yes --no-start "+flags, 1)
}

func ctlAt(i int) string { return fmt.Sprintf("seqctl --timeout 30s --server 10.0.0.%d:7100 ", i) }

// expectAbove allocates for uid 7 at a machine, and returns the number.
func (n *network) expectAbove(last int64, i int) int64 {
	n.Helper()
	r, err := n.dial(fmt.Sprintf("10.0.0.%d:7100", i)).Alloc(n.Context(), client.UID(7))
	if err != nil || r.First <= last {
		n.Fatalf("after %d: %+v, %v", last, r, err)
	}
	return r.First
}

// awaitReplication waits until all three stores have applied the same entries. A reply shows only that
// two of them have an entry.
func (n *network) awaitReplication() {
	n.Helper()
	applied := regexp.MustCompile(`"applied":\d+`)
	n.await("every store to catch up", func() bool {
		indexes := applied.FindAllString(n.run(plainCtl+"nodes --output json"), -1)
		return len(indexes) == 3 && len(slices.Compact(indexes)) == 1
	})
}

// startSet starts a Set of one node on a machine, and registers it with the first Set.
func (n *network) startSet(i int) *process {
	p := n.start(plain(i, fmt.Sprint("n", i), fmt.Sprintf("--set s%d --directory 10.0.0.1:7110", i)))
	awaitReady(p)
	n.run(ctlAt(1) + fmt.Sprintf("set create s%d --stores 10.0.0.%[1]d:7110", i))
	return p
}

// expectClosed waits until a machine refuses uid 7 for its stale ranges. It must issue no number
// meanwhile.
func (n *network) expectClosed(i int) {
	n.Helper()
	n.await("the refusal", func() bool {
		out, _ := n.try(fmt.Sprintf(`curl -s -m 5 10.0.0.%d:7180/v1/alloc -d '{"key":"7"}'`, i))
		if strings.Contains(out, `"first"`) {
			n.Fatalf("a Set issued a number of another: %s", out)
		}
		return strings.Contains(out, "predates a migration")
	})
}

func TestRecoveryUsesANewerBackupInItsBackupDir(t *testing.T) {
	isolated(t, func(n *network) {
		node := n.start(plain(1, "n1", "--backup-dir /var/lib/backups"))
		awaitReady(node)
		n.run(ctlAt(1) + "alloc 7;" + ctlAt(1) + "backup old.seqbackup")
		stop(node)
		n.run("cp -a 10.0.0.1/lib/data image")
		startAll(node)
		n.run(ctlAt(1) + "advance 7 --to 50000000;" + ctlAt(1) + "backup 10.0.0.1/lib/backups/manual.seqbackup")

		last := int64(50_000_000)
		for _, flags := range []string{"", "--backup old.seqbackup"} {
			node.kill()
			n.run("rm -r 10.0.0.1/lib/data")
			if flags == "" {
				n.run("cp -a image 10.0.0.1/lib/data")
			}
			n.run(recoverLine(node, flags), "using counters of /var/lib/backups/")
			startAll(node)
			last = n.expectAbove(last, 1)
		}
		n.run(ctlAt(1)+"audit", "recover", "with a margin of")

		node.kill()
		n.run("rm -r 10.0.0.1/lib/data; cp -a image 10.0.0.1/lib/data; truncate -s -10 10.0.0.1/lib/backups/*.seqbackup")
		n.fails(recoverLine(node, ""), "manual.seqbackup may have newer data, but cannot be read")
	})
}

// The applications start beside the empty Set, which must not bind them to its cluster ID.
func TestRecoveryAfterAnEmptyRestartOutlastsTheEmptyNodesAndKeepsTheirClients(t *testing.T) {
	isolated(t, func(n *network) {
		n.startPlain("")
		last := n.expectAbove(0, 1)
		n.run(plainCtl + "backup saved.seqbackup")
		for _, node := range n.nodes {
			node.kill()
		}
		n.run("rm -r 10.0.0.[123]/lib/* 10.0.0.[123]/shm/*")
		for _, node := range n.nodes {
			node.start()
		}
		n.eventually(ctlAt(1) + "status | grep 'run recover --backup'")
		app := n.dial("10.0.0.1:7100")
		const namesCluster = "curl -sfi 10.0.0.1:7180/v1/routes > reply && grep -qi ^Seqsvr-Cluster-Id reply"
		n.eventually("curl -sf 10.0.0.1:7180/v1/routes")
		n.run("! { " + namesCluster + "; }")
		n.fails(recoverLine(n.nodes[0], "--backup saved.seqbackup"), "stop this node")
		for _, node := range n.nodes {
			node.kill()
		}

		n.run(recoverLine(n.nodes[0], "--backup saved.seqbackup"))
		n.run("! find 10.0.0.1/lib -name routes -not -path '*before-recovery*' | grep .")
		startAll(n.nodes[0])
		n.run(namesCluster)
		n.await("the application to get a number", func() bool {
			r, err := app.Alloc(n.Context(), client.UID(7))
			if err == nil && r.First <= last {
				n.Fatalf("%d follows %d", r.First, last)
			}
			return err == nil
		})

		// The other nodes still have the data of the empty Set. Without the recovered node in their settings,
		// they stay up for as long as it takes that node to poll them.
		for i := 2; i <= 3; i++ {
			n.startOnly(plain(i, fmt.Sprint("n", i), "--join 10.0.0.2,10.0.0.3"))
		}
		n.eventually(ctlAt(2) + "status | grep 'is closed'")
		for began := time.Now(); time.Since(began) < 7*time.Second; time.Sleep(time.Second) {
			last = n.expectAbove(last, 1)
		}
	})
}

func TestSecondRecoveryKeepsTheCountersOfTheGivenBackup(t *testing.T) {
	isolated(t, func(n *network) {
		node := n.start(plain(1, "n1", "--backup-dir /var/lib/backups"))
		awaitReady(node)
		n.run("mkdir old new;" + ctlAt(1) + "alloc 7;" + ctlAt(1) + "backup old/chat.seqbackup")
		n.run(ctlAt(1) + "advance 7 --to 50000000;" + ctlAt(1) + "backup new/chat.seqbackup")
		node.kill()
		n.run("rm -r 10.0.0.1/lib/data 10.0.0.1/lib/backups")
		n.run(recoverLine(node, "--backup old/chat.seqbackup"))
		startAll(node)
		n.eventually("ls 10.0.0.1/lib/backups/*.seqbackup")
		n.run(ctlAt(1) + "advance 8 --to 70000000")
		stop(node)

		n.run(recoverLine(node, "--backup new/chat.seqbackup"), "using counters of new/chat.seqbackup")
		startAll(node)
		n.expectAbove(50_000_000, 1)
		if r, err := n.dial("10.0.0.1:7100").Alloc(n.Context(), client.UID(8)); err != nil || r.First <= 70_000_000 {
			n.Fatalf("a key that was used between the recoveries: %+v, %v", r, err)
		}
	})
}

func TestRecoveryRefusesWhileAMemberWithDataRuns(t *testing.T) {
	isolated(t, func(n *network) {
		n.startPlain("")
		n.run(plainCtl + "alloc 7;" + plainCtl + "backup nightly.seqbackup;" + plainCtl + "advance 7 --to 50000000")
		n.awaitReplication()
		n.nodes[0].kill()
		n.nodes[2].kill()
		n.run("rm -r 10.0.0.[13]/lib/data")
		line := func(flags string) string { return recoverLine(n.nodes[0], "--backup nightly.seqbackup "+flags) }
		n.eventually(line("") + " 2>&1 | grep 'n2 is running, and may have newer data'") // once n2 no longer leads
		n.nodes[1].kill()
		n.nodes[1].start()
		n.eventually("curl -s 10.0.0.2:7180/healthz")
		n.fails(line(""), "n2 is running") // although it has not applied its log
		n.run(line("--exclude n2"), "leaving out n2")

		n.nodes[1].kill()
		n.run("mkdir saved; seqctl backup saved/n2.seqbackup --data 10.0.0.2/lib/data")
		n.run(line("--backup saved/n2.seqbackup"))
		startAll(n.nodes[0])
		n.expectAbove(50_000_000, 1)
	})
}

func TestRecoveryRefusesWhileTheNewestBackupIsDamaged(t *testing.T) {
	isolated(t, func(n *network) {
		node := n.start(plain(1, "n1", "--backup-dir /var/lib/backups"))
		awaitReady(node)
		stop(node)
		n.run("cp -a 10.0.0.1/lib/data image")
		startAll(node)
		n.run(ctlAt(1) + "advance 7 --to 50000000;" + ctlAt(1) + "backup intact")
		node.kill()
		n.run("rm -r 10.0.0.1/lib/data 10.0.0.1/lib/backups; mkdir 10.0.0.1/lib/backups; mv image 10.0.0.1/lib/data")

		const exclude = "--exclude /var/lib/backups/newest.seqbackup"
		intact := n.read("intact")
		for _, at := range []int{20, strings.Index(intact, "\n") + 200, len(intact) - 3} { // header, metadata, trailer
			damaged := []byte(intact)
			damaged[at] ^= 1
			n.must(os.WriteFile(filepath.Join(n.dir, "10.0.0.1/lib/backups/newest.seqbackup"), damaged, 0o600))
			n.fails(recoverLine(node, ""), exclude)
		}
		n.run(recoverLine(node, exclude), "leaving out /var/lib/backups/newest.seqbackup")
	})
}

func TestRecoveredDirectoryDoesNotTakeBackTheKeysOfAnUnknownSet(t *testing.T) {
	isolated(t, func(n *network) {
		first := n.start(plain(1, "n1", ""))
		awaitReady(first)
		n.run(ctlAt(1) + "alloc 7;" + ctlAt(1) + "backup chat.seqbackup.s1")
		second := n.startSet(2)
		n.run(ctlAt(1) + "set move --from s1 --to s2 --range 0-1000 --yes;" + ctlAt(1) + "advance 7 --to 90000000")
		loseFirst := func() {
			first.kill()
			n.run("rm -r 10.0.0.1/lib/data")
			n.run(recoverLine(first, "--backup chat.seqbackup.s1"), "has no Sets but s1")
			first.start()
		}

		loseFirst()
		n.expectClosed(1)
		n.fails(ctlAt(1)+"status --check", "which Set s2 owns")
		n.eventually(ctlAt(1) + "audit | grep 'set closed'")
		n.fails(ctlAt(1)+"reopen --margin 1 --yes", "stays closed")
		last := n.expectAbove(90_000_000, 2)

		// This time the other Set makes contact only after the recovered one has begun to serve.
		n.run("ip link set to-10.0.0.2 down")
		loseFirst()
		awaitReady(first)
		n.run("ip link set to-10.0.0.2 up")
		n.eventually(ctlAt(1) + "status | grep 'which Set s2 owns'")
		n.expectClosed(1)

		n.run(ctlAt(2) + "backup chat.seqbackup.s2 --set s2")
		first.kill()
		second.kill()
		n.run("rm -r 10.0.0.[12]/lib/data; mkdir saved; mv *.seqbackup* saved")
		// Both Sets are lost, and the first one's backup predates the migration.
		n.run(recoverLine(first, "--backup saved "+n.advice(recoverLine(first, "--backup saved"), `pass (--exclude s2)`)))
		awaitReady(first.start())
		last = n.expectAbove(last, 1)
		n.run(recoverLine(second, "--backup saved"), "leaving out the keys")
		awaitReady(second.start())
		n.run(ctlAt(1) + "set create s2 --stores 10.0.0.2:7110;" + ctlAt(1) + "set move --from s1 --to s2 --range 0-1000 --yes")
		last = n.expectAbove(last, 2)
		n.expectAbove(last, 1)
	})
}

func TestRecoveredSetDoesNotTakeBackKeysThatItGaveAway(t *testing.T) {
	isolated(t, func(n *network) {
		awaitReady(n.start(plain(1, "n1", "")))
		second := n.startSet(2)
		n.run(ctlAt(1) + "set move --from s1 --to s2 --range 0-1000 --yes;" + ctlAt(1) + "alloc 7")
		n.run(ctlAt(1) + "backup chat.seqbackup.s2 --set s2")
		stop(second)
		n.run("cp -a 10.0.0.2/lib/data image")
		awaitReady(second.start())
		n.startSet(3)
		n.run(ctlAt(1) + "set move --from s2 --to s3 --range 0-100 --yes;" + ctlAt(1) + "advance 7 --to 90000000")
		second.kill()
		n.run("rm -r 10.0.0.2/lib/data 10.0.0.2/shm/*; mv image 10.0.0.2/lib/data")
		second.start()
		n.eventually(ctlAt(1) + "status | grep 'Set s2 is closed: its data predates a migration'")
		last := n.expectAbove(90_000_000, 3)

		second.kill()
		n.run("rm -r 10.0.0.2/lib/data")
		line := recoverLine(second, "--backup chat.seqbackup.s2")
		n.run("ip link set to-10.0.0.2 down")
		n.fails(line, "no leader of Set s1 answers")
		n.fails(line+" --exclude s1", "no leader of Set s1 answers")
		n.run("ip link set to-10.0.0.2 up")
		n.eventually("ip netns exec 10.0.0.2 curl -fsm 1 10.0.0.1:7180/readyz")
		n.run(line, "leaving out the keys that the directory assigns to other Sets: uid:0-100")
		awaitReady(second.start())
		n.eventually(ctlAt(1) + "audit | grep 'recover.*n2'")
		n.run(ctlAt(2) + "alloc 500")
		n.expectAbove(last, 2)
	})
}

// The recovered node starts without an arena, and only the old members answer its AllocSvr at first.
func TestRecoveredNodeIgnoresItsOldMembers(t *testing.T) {
	for _, kind := range []string{"Ordinary", "Exact"} {
		t.Run(kind, func(t *testing.T) {
			isolated(t, func(n *network) {
				n.startPlain("")
				if kind == "Exact" {
					n.run(plainCtl + "space set uid --exact")
				}
				last := n.expectAbove(0, 1)
				n.awaitReplication()
				for _, p := range n.nodes {
					p.kill()
				}
				n.run("rm 10.0.0.1/shm/*")
				n.run(recoverLine(n.nodes[0], ""))
				block := func(action string) {
					n.run("ip netns exec 10.0.0.1 iptables " + action + " INPUT -p tcp --dport 7110 -j DROP")
				}
				block("-A")
				startAll(n.nodes[1:]...) // they cannot learn of the recovery, and serve the old counters
				n.nodes[0].start()
				n.run("sleep 3")
				if out, _ := n.try(`curl -s -m 3 10.0.0.1:7180/v1/alloc -d '{"key":"7"}'`); strings.Contains(out, `"first"`) {
					t.Fatalf("the recovered node serves for its old members: %s", out)
				}
				block("-D")
				for _, p := range n.nodes[1:] {
					if p.exitCode() != 2 || strings.Contains(p.Log(), "graceful shutdown failed") {
						t.Fatalf("%s: %v", p.line, p.Cmd().ProcessState)
					}
				}
				awaitReady(n.nodes[0])
				n.expectAbove(last+2_000_000, 1)
			})
		})
	}
}
