package deploytest_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/seqsvr/seqsvr/client"
)

const plainPeers = "--peers n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3"

func plain(host int, name, flags string) string {
	return on(fmt.Sprint("10.0.0.", host), fmt.Sprintf("seqsvr run --insecure --data /var/lib/data --node %s --advertise-host 10.0.0.%d %s", name, host, flags))
}

func (n *network) startPlain(flags string) {
	for i := 1; i <= 3; i++ {
		n.nodes = append(n.nodes, n.start(plain(i, fmt.Sprint("n", i), plainPeers+" "+flags)))
	}
	awaitReady(n.nodes...)
}

func (n *network) refused(line, want string) {
	n.Helper()
	if out := n.run("timeout 60 "+line+" || test $? = 2", "this node is refused", want); strings.Contains(out, "session attached") {
		n.Fatalf("%s registered before it was refused:\n%s", line, out)
	}
}

const plainCtl = "seqctl --timeout 30s --server " + allNodes + " "

func TestNodesThatAreNotMembersAreRefused(t *testing.T) {
	isolated(t, func(n *network) {
		n.run("mkdir aside")
		single := n.start(plain(1, "n1", ""))
		awaitReady(single)
		stop(single)
		n.refused(plain(1, "n1", plainPeers), "holds the data of a single node")
		n.run("mv 10.0.0.1/lib/data aside/single")

		n.startPlain("")
		k, c := counters{s: n.shell}, n.dial(allNodes)
		k.next(c, "the start")
		const join = "--join 10.0.0.1,10.0.0.2"
		stranger := func(name, flags, want string) {
			t.Helper()
			n.refused(plain(4, name, flags), want)
			n.run("rm -r 10.0.0.4/lib/data")
		}
		stranger("n4", join+" --set s2 --directory 10.0.0.1:7110", "a node of Set s1")
		stranger("n3", join, "another node named n3")

		stop(n.nodes[2])
		stranger("n3", join, "seqctl nodes remove n3")
		stranger("n3", "--peers n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.4", "seqctl nodes remove n3")
		n.run("cp -a 10.0.0.3/lib/data 10.0.0.4/lib")
		startAll(n.nodes[2])
		stop(n.nodes[2])
		stranger("n3", join, "does not have its latest data")

		n.run(plainCtl + "nodes remove n3")
		n.refused(n.nodes[2].line, "n3 was removed")
		replacement := n.start(plain(4, "n3", join))
		awaitReady(replacement)
		n.refused(n.nodes[2].line, "another node named n3")
		k.next(c, "the replacement")

		n.run(plainCtl + "nodes remove n3")
		if replacement.exitCode() != 2 {
			t.Errorf("a running node that is removed ends with %v", replacement.Cmd().ProcessState)
		}
		n.run("rm -r 10.0.0.3/lib/data")
		startAll(n.nodes[2])
		k.next(c, "the return")
		n.eventually(plainCtl + "status --check")
	})
}

func TestClusterSurvivesChangeOfAllAddresses(t *testing.T) {
	isolated(t, func(n *network) {
		n.startPlain("")
		k := counters{s: n.shell}
		k.next(n.dial(allNodes), "the start")
		stop(n.nodes...)
		for i, p := range n.nodes {
			n.run(fmt.Sprintf("ip -n 10.0.0.%d addr flush eth0; ip -n 10.0.0.%[1]d addr add 10.0.0.1%[1]d/24 dev eth0", i+1))
			for old := 1; old <= 3; old++ { // The old addresses drop packets, and no failed lookup reveals that.
				n.run(fmt.Sprintf("ip -n 10.0.0.%d neigh replace 10.0.0.%d lladdr 02:00:00:00:00:01 dev eth0", i+1, old))
			}
			p.line = strings.NewReplacer("=10.0.0.", "=10.0.0.1", "host 10.0.0.", "host 10.0.0.1").Replace(p.line)
		}
		startAll(n.nodes...)
		const moved = "10.0.0.11:7100,10.0.0.12:7100,10.0.0.13:7100"
		k.next(n.dial(moved), "the move")
		n.eventually("seqctl --server " + moved + ` nodes -o json | grep -c '"raft_addr":"10.0.0.1[123]:' | grep 3`)
		n.eventually("seqctl --server " + moved + " status --check")
	})
}

func TestStatusReportsFailingBackupsAndDeletedDataOnEveryStore(t *testing.T) {
	isolated(t, func(n *network) {
		n.startPlain("--backup-dir /var/lib/backups")
		problem := func(kind string, node int) {
			t.Helper()
			n.eventually(fmt.Sprintf(`! %sstatus --check -o json > out; grep '"kind":"%s","node":"n%d"' out`, plainCtl, kind, node))
		}
		for i := 1; i <= 3; i++ {
			n.eventually(fmt.Sprintf("ls 10.0.0.%d/lib/backups/*.seqbackup", i))
			n.run(fmt.Sprintf("cd 10.0.0.%d/lib; mv backups away; touch backups", i))
			problem("backup_failing", i)
		}
		n.run("rm */lib/backups")
		n.eventually(plainCtl + "status --check")
		for i, p := range n.nodes {
			n.run(fmt.Sprintf("rm 10.0.0.%d/lib/data/raft.db", i+1))
			problem("data_deleted", i+1)
			stop(p)
			n.run(fmt.Sprintf("rm -r 10.0.0.%d/lib/data", i+1))
			startAll(p)
		}
		n.eventually(plainCtl + "status --check")
	})
}

// hang mounts a FUSE file system whose server never reads a request.
func (n *network) hang(dir string) (repair func()) {
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	n.must(err)
	n.Cleanup(func() { device.Close() })
	n.must(syscall.Mount("hung", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", device.Fd())))
	return func() { n.must(errors.Join(syscall.Unmount(dir, syscall.MNT_DETACH), device.Close())) }
}

func TestHungBackupShareStopsOnlyTheBackups(t *testing.T) {
	isolated(t, func(n *network) {
		n.run("mount --make-shared /run; mkdir share1 share2 share3") // Later mounts then reach the machines.
		for i := 1; i <= 3; i++ {
			n.nodes = append(n.nodes, n.start(plain(i, fmt.Sprint("n", i), fmt.Sprintf("%s --backup-dir %s/share%d", plainPeers, n.dir, i))))
		}
		awaitReady(n.nodes...)
		k := counters{s: n.shell}
		n.eventually("for i in 1 2 3; do ls share$i/*.seqbackup; done")

		var repairs []func()
		for i := 1; i <= 3; i++ {
			repairs = append(repairs, n.hang(fmt.Sprint(n.dir, "/share", i)))
		}
		n.eventually("! " + plainCtl + "status --check > out; grep 'share. has not answered' out")
		for _, p := range n.nodes { // One of them leads.
			stop(p)
			startAll(p)
			k.next(n.dial(allNodes), "a restart")
		}

		// Only a backup could show that all disks were rolled back.
		stop(n.nodes...)
		for _, p := range n.nodes {
			p.start()
		}
		n.eventually(plainCtl + "--timeout 5s status | grep 'waits for its bucket or backup_dir'")
		for _, repair := range repairs {
			repair()
		}
		awaitReady(n.nodes...)
		k.next(n.dial(allNodes), "the share's return")
		n.eventually(plainCtl + "status --check")
	})
}

func TestOldBackupsGiveWayOnAFullDisk(t *testing.T) {
	isolated(t, func(n *network) {
		n.run("mount -t tmpfs -o size=64m none 10.0.0.1/lib")
		n.Cleanup(func() { n.must(syscall.Unmount(n.dir+"/10.0.0.1/lib", syscall.MNT_DETACH)) })
		node := n.serve("")
		const backups = "10.0.0.1/lib/data/backups/"
		// Only the head of a backup shows whose it is, so the padding makes a large old one.
		const fill = `newest=$(ls ` + backups + `*.seqbackup | tail -n 1); old=` + backups + `s1-n1-20200101T000000Z.seqbackup
			{ cat $newest; head -c 24M /dev/zero; } > padded; cp padded $old; ! cat /dev/zero >> 10.0.0.1/lib/filler`
		const onlyNewIsLeft = "ls " + backups + "*.seqbackup && ! ls " + backups + "*-2020*"
		n.eventually(onlyNewIsLeft)
		n.run(fill)
		n.eventually(onlyNewIsLeft)
		n.expectNext(1)

		// A node that cannot even start makes room too.
		stop(node)
		n.run("rm 10.0.0.1/lib/filler;" + fill)
		awaitReady(node.start())
		n.eventually(onlyNewIsLeft)
		n.expectNext(2)
	})
}

func TestNodesRecoverFromFullDisksWithoutWaitingForTheStopTimeout(t *testing.T) {
	isolated(t, func(n *network) {
		n.run("for h in 1 2 3; do mount -t tmpfs -o size=48m none 10.0.0.$h/lib; done")
		n.Cleanup(func() {
			for h := 1; h <= 3; h++ {
				n.must(syscall.Unmount(fmt.Sprintf("%s/10.0.0.%d/lib", n.dir, h), syscall.MNT_DETACH))
			}
		})
		n.startPlain("--stop-timeout 1h")
		c := n.dial(allNodes)
		before := n.allocate(c, client.UID(1))
		n.run("for h in 1 2 3; do ! cat /dev/zero > 10.0.0.$h/lib/filler; done")
		cold := 0
		n.await("two stores to find their disks full", func() bool {
			cold += 1000
			_, _ = n.try(fmt.Sprintf("seqctl --timeout 1s --server %s alloc $(seq %d %d)", allNodes, cold*1000, cold*1000+500))
			full := 0
			for _, p := range n.nodes {
				full += min(1, strings.Count(p.Log(), "the disk is full"))
			}
			return full >= 2
		})
		n.run("rm */lib/filler")
		if after := n.allocate(c, client.UID(1)); after <= before {
			t.Errorf("got %d after %d", after, before)
		}
		n.eventually(plainCtl + "status --check")
	})
}
