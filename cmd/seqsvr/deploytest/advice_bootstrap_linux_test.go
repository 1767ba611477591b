package deploytest_test

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

const (
	trialFlags = "--node trial --cluster trial --data srv/trial --backup-dir backups"
	// besideTrial is for a node of another name that gets the trial node's machine.
	besideTrial = "--data srv/n1 --backup-dir backups"
)

// leaveTrial leaves the data and the backups of a stopped node on the first machine, and returns their checksums.
func (n *network) leaveTrial() string {
	trial := n.serve(trialFlags)
	n.run(fmt.Sprint(ctlAt(1), "advance 7 --to ", issued))
	n.eventually("seqctl verify backups | grep ' 1 keys'")
	stop(trial)
	return n.checksums("srv/trial backups")
}

func (n *network) expectUnchanged(dirs, before string) {
	n.Helper()
	if now := n.checksums(dirs); now != before {
		n.Fatalf("the files in %s have changed from\n%s\nto\n%s", dirs, before, now)
	}
}

// startBesideTrial starts three nodes with the given backup_dir. Only the first one sees the trial's data, so
// only its create command is refused.
func (n *network) startBesideTrial(backups string) {
	n.nodes = nil
	for i, data := range []string{"srv/n1", "second/n2", "third/n3"} {
		flags := fmt.Sprintf("%s --data %s --backup-dir /var/lib/%s", plainPeers, data, backups)
		n.nodes = append(n.nodes, n.start(plain(i+1, fmt.Sprint("n", i+1), flags)))
	}
}

func TestAdviceOfBootstrapBesideOtherData(t *testing.T) {
	refused := createLine(plain(1, "n1", besideTrial))
	eachIsolated(t, map[string]func(*network){
		"UseThatData": func(n *network) {
			n.leaveTrial()
			text := n.advice(refused, ".*use that data, node and cluster")
			n.serve(fmt.Sprintf("--data %s --node %s --cluster %s",
				n.find(text, `but (\S+) has`), n.find(text, `of node (\w+)`), n.find(text, `of cluster (\w+)`)))
			n.expectNext(issued + 1)
		},
		"RecoverFromIt": func(n *network) {
			before := n.leaveTrial()
			text := n.advice(refused, ".*recover with --backup FILE")
			n.run(n.find(text, "seqctl backup [^,]+"))
			n.expectUnchanged("srv/trial backups", before)
			flags := besideTrial + " --cluster " + n.find(text, `of cluster (\w+)`)
			n.run(recoverLine(&process{line: plain(1, "n1", flags)}, "--backup FILE"))
			n.serve(flags)
			n.expectAbove(issued, 1)
		},
		"StartAgain": func(n *network) {
			before := n.leaveTrial()
			dir := n.advice(refused, `but (\S+) has.*rename that directory, and set a new backup_dir`)
			n.run("mv " + dir + " srv/aside")
			n.serve(besideTrial + " --backup-dir new")
			n.expectNext(1)
			n.expectUnchanged("srv/aside backups", before)
		},
		"SecondCluster": func(n *network) {
			before := n.leaveTrial()
			n.advice(refused, "another parent directory for its data, and its own backup_dir")
			second := n.serve("--data other/n1 --backup-dir new")
			n.expectNext(1)
			stop(second)
			n.expectUnchanged("srv/trial backups", before)
			n.serve(trialFlags)
			n.expectNext(issued + 1)
		},
		"PeersStayClosed": func(n *network) {
			n.leaveTrial()
			n.run(n.advice(refused, "seqctl backup [^,]+"))
			n.startBesideTrial("backups")
			n.awaitClosed()
			n.fails(ctlAt(1)+"restore FILE --merge --yes", "a restore cannot open it")
			n.fails(ctlAt(1)+"--timeout 2s alloc 7", "closed")
		},
	})
}

// noSetenv is for a parallel test, which passes the environment to its commands itself.
type noSetenv struct{ testing.TB }

func (noSetenv) Setenv(_, _ string) {}

// startBucket starts a bucket that the machines can reach.
func (n *network) startBucket() *servers.MemoryBucket {
	bucket := servers.StartMemoryBucket(noSetenv{n.T})
	ln, err := net.Listen("tcp", "10.0.0.100:0")
	n.must(err)
	n.Cleanup(func() { ln.Close() })
	go http.Serve(ln, bucket)
	bucket.URL = strings.Replace(bucket.URL, n.find(bucket.URL, "http://([^&]+)"), ln.Addr().String(), 1)
	n.settings = servers.BucketEnv()
	return bucket
}

func TestAdviceOfBootstrapWithoutData(t *testing.T) {
	eachIsolated(t, map[string]func(*network){
		"MountTheVolume": func(n *network) {
			node := n.serve("--data volume/n1")
			n.expectNext(1)
			stop(node)
			n.run("mv volume unmounted")
			n.run("timeout 60 "+node.line+" || test $? = 2", "mount its volume")
			n.run("test ! -e volume; mv unmounted volume")
			n.advice(createLine(node.line), "has data already")
			startAll(node)
			n.expectNext(2)
		},
		"MountTheVolumesOfAllPeers": func(n *network) {
			n.startPlain("")
			n.expectNext(1)
			stop(n.nodes...)
			n.run("for dir in 10.0.0.[123]/lib/data; do mv $dir $dir.unmounted; done")
			for _, node := range n.nodes {
				node.start()
			}
			n.eventually(ctlAt(1) + "status -o json | grep 'stop them and mount those'")
			stop(n.nodes...)
			n.run("for dir in 10.0.0.[123]/lib/data; do rm -r $dir; mv $dir.unmounted $dir; done")
			startAll(n.nodes...)
			n.expectNext(2)
		},
		"OpenPeersThatWereStartedWithoutCreate": func(n *network) {
			for i := 1; i <= 3; i++ {
				n.nodes = append(n.nodes, n.startOnly(plain(i, fmt.Sprint("n", i), plainPeers)))
			}
			n.awaitClosed()
			open := asCommand(n.nodes[0].logged("seqctl reopen --new")) + " --yes"
			n.run(open, "open as a new cluster")
			n.run(ctlAt(1)+"--timeout 1m -o json alloc 7", `"first":1,`, `"discontinuity":false`)
			n.run(open, "open already")
			n.expectNext(2)
			n.eventually(ctlAt(1) + "status --check")
		},
		"StartAgainBesideBackups": func(n *network) {
			n.save("backups/other.seqbackup", lostSet(), 0)
			before := n.checksums("backups")
			n.advice(createLine(plain(1, "n1", "--backup-dir backups")), "to start again at 1, set a new backup_dir")
			n.serve("--backup-dir new")
			n.expectNext(1)
			n.expectUnchanged("backups", before)
		},
		"StartAgainBesideABucket": func(n *network) {
			theirs, own := n.startBucket(), n.startBucket()
			theirs.Put("s1-n1-old.seqbackup", []byte("of another cluster"))
			n.advice(createLine(plain(1, "n1", `--backup-url "`+theirs.URL+`"`)), "s1-n1-old.seqbackup.*set a new backup_dir and backup_url")
			n.serve(`--backup-url "` + own.URL + `"`)
			n.expectNext(1)
			if names := theirs.Names(); len(names) != 1 {
				n.Fatalf("the other cluster's bucket has %v", names)
			}
		},
		"StartWithoutTheBucket": func(n *network) {
			n.settings = servers.BucketEnv()
			unreachable := plain(1, "n1", `--backup-url "s3://b1b/c?endpoint=http://127.0.0.1:1"`)
			n.advice(createLine(unreachable), "make the bucket readable")
			stop(n.serve(""))
			node := n.startOnly(unreachable)
			node.logged("start the stores without backup_url")
			node.kill()
			n.serve("")
			n.expectNext(1)
		},
		"RecoverFromTheBackups": func(n *network) {
			n.save("backups/own.seqbackup", lostSet(), 0)
			node := &process{s: n.shell, line: plain(1, "n1", "--backup-dir backups")}
			n.advice("timeout 60 "+node.line, "if the data is lost, run seqsvr recover --backup")
			n.run(recoverLine(node, n.advice(recoverLine(node, ""), `as in (--backup \S+)`)))
			awaitReady(n.startOnly(node.line))
			n.expectAbove(issued, 1)
		},
		"RecoverADamagedNode": func(n *network) {
			node := n.serve(`--data "my data"`)
			n.run(fmt.Sprint(ctlAt(1), "advance 7 --to ", issued))
			n.eventually("seqctl verify 'my data/backups' | grep ' 1 keys'")
			stop(node)
			n.run("dd if=/dev/zero of='my data/state.db' bs=4096 count=4 conv=notrunc")
			n.advice("timeout 60 "+node.line, "keep the directory, and recover the Set")
			refusal := n.advice(recoverLine(node, ""), ".*my data/state.db is corrupt.*")
			if strings.Contains(refusal, "Recover lost data") {
				n.Errorf("recover advises itself: %s", refusal)
			}
			flags := strings.ReplaceAll(n.find(refusal, "as in (--backup '.*' --exclude '.*')"), "'", `"`) // The line is in single quotes.
			n.run(recoverLine(node, flags), "the margin applies to uid: ", "--counters continues conversations exactly")
			awaitReady(n.startOnly(node.line))
			n.expectAbove(issued, 1)
		},
		"StartThePeersAlike": func(n *network) {
			first := n.start(plain(1, "n1", plainPeers))
			first.logged("n2 has not confirmed.*start it")
			odd := n.start(plain(2, "n2", "--peers n1=10.0.0.1,n2=10.0.0.2,n4=10.0.0.4"))
			first.logged("give both the same peers")
			odd.kill()
			awaitReady(first, n.start(plain(2, "n2", plainPeers)), n.start(plain(3, "n3", plainPeers)))
			n.expectNext(1)
		},
	})
}

func TestAdviceOfChangedBootstrapSettings(t *testing.T) {
	eachIsolated(t, map[string]func(*network){
		"MistypedIdentity": func(n *network) {
			stop(n.serve(""))
			for i, flag := range []string{"--cluster ", "--node "} {
				mistyped := "timeout 60 " + plain(1, "n1", flag+"typo")
				own := n.advice(mistyped, `is "(\S+)", want "typo": correct the setting`)
				node := n.serve(flag + own)
				n.expectNext(int64(i + 1))
				stop(node)
			}
		},
		"NewFoldersForARecovery": func(n *network) {
			const init, line = "seqsvr init --nodes n1=10.0.0.1 --out cluster", "seqsvr run --config cluster/n1/seqsvr.yaml"
			const alloc = "seqctl --timeout 1m -o json alloc 7"
			n.run(init)
			node := n.start(on("10.0.0.1", line))
			awaitReady(node)
			n.run(asAdmin + alloc + "; mkdir b; seqctl backup b/chat.seqbackup")
			node.kill()
			n.run("rm -r cluster 10.0.0.1/lib/* 10.0.0.1/shm/*; " + init)
			n.run(recoverLine(node, "--backup b"))
			awaitReady(node.start())
			node.logged("cluster_id applies only at bootstrap")
			n.run(asAdmin+alloc, `"discontinuity":true`)
		},
		"InitialAdmin": func(n *network) {
			n.run("seqsvr init --nodes n1=10.0.0.1 --out cluster")
			const line, alloc = "seqsvr run --config cluster/n1/seqsvr.yaml", "seqctl --timeout 1m -o json alloc 7"
			node := n.start(on("10.0.0.1", line+" --initial-admin="))
			awaitReady(node)
			n.run(asAdmin+alloc, `"first":1,`)
			stop(node)
			node = n.start(on("10.0.0.1", line))
			awaitReady(node)
			add, name := node.logged("add it with ([^,]+)"), node.logged(`"initial_admin": ?"(\w+)"`)
			n.run(asAdmin + strings.Replace(add, "NAME", name, 1) + " --timeout 1m")
			stop(node)
			startAll(node)
			n.run(asAdmin+alloc, `"first":2,`)
			n.advice(asAdmin+"SEQ_CERT= SEQ_KEY= "+alloc, "token")
		},
	})
}
