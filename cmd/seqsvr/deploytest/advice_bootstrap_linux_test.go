package deploytest_test

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/bucket/buckettest"
)

const (
	trialFlags = "--node trial --cluster trial --data srv/trial --backup-dir backups"
	// besideTrial is for a node of another name that gets the trial node's machine.
	besideTrial = "--data srv/n1 --backup-dir backups"
	startAgain  = "to start again at 1, stop all nodes, rename the data directory of each, " +
		"and start them with a new backup_dir and backup_url"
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

// startBesideTrial starts three nodes with the given backup_dir. Only the first one sees the trial's data.
func (n *network) startBesideTrial(backups string) {
	n.nodes = nil
	for i, data := range []string{"srv/n1", "second/n2", "third/n3"} {
		flags := fmt.Sprintf("%s --data %s --backup-dir /var/lib/%s", plainPeers, data, backups)
		n.nodes = append(n.nodes, n.start(plain(i+1, fmt.Sprint("n", i+1), flags)))
	}
}

func TestAdviceOfBootstrapBesideOtherData(t *testing.T) {
	refused := "timeout 60 " + plain(1, "n1", besideTrial)
	eachIsolated(t, map[string]func(*network){
		"UseThatData": func(n *network) {
			n.leaveTrial()
			text := n.advice(refused, ".*use that data, node and cluster")
			n.serve(fmt.Sprintf("--data %s --node %s --cluster %s",
				n.find(text, `but (\S+) has`), n.find(text, `of node (\w+)`), n.find(text, `of cluster (\w+)`)))
			n.expectNext(issued + 1)
		},
		"RestoreIt": func(n *network) {
			before := n.leaveTrial()
			text := n.advice(refused, ".*start with found_closed.*")
			n.run(n.find(text, "seqctl backup [^,]+"))
			n.expectUnchanged("srv/trial backups", before)
			n.startClosed(besideTrial + " --found-closed")
			n.run(asCommand(n.find(text, "seqctl restore [^;]+")) + " --yes")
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
		"RestoreItWithPeers": func(n *network) {
			n.leaveTrial()
			n.startBesideTrial("backups")
			n.awaitClosed()
			n.run(strings.Replace(n.nodes[0].logged(`seqctl backup \S+ --data OTHER`), "OTHER", "srv/trial", 1))
			n.run(asCommand(n.nodes[0].logged("seqctl restore [^;]+")) + " --yes")
			n.expectAbove(issued, 1)
		},
		"StartAgainWithPeers": func(n *network) {
			before := n.leaveTrial()
			n.startBesideTrial("backups")
			n.nodes[0].logged(startAgain + ", after renaming the other directory too")
			n.eventually(ctlAt(2) + "status -o json | grep 'were found on n1;.*" + startAgain + "'")
			n.run("! " + ctlAt(2) + "status | grep 'needs a new backup'")
			stop(n.nodes...)
			n.run("for dir in srv/trial srv/n1 second/n2 third/n3; do mv $dir $dir.aside; done")
			n.startBesideTrial("new")
			awaitReady(n.nodes...)
			n.expectNext(1)
			n.expectUnchanged("srv/trial.aside backups", before)
		},
	})
}

// noSetenv is for a parallel test, which passes the environment to its commands itself.
type noSetenv struct{ testing.TB }

func (noSetenv) Setenv(_, _ string) {}

// startBucket starts a bucket that the machines can reach.
func (n *network) startBucket() *buckettest.Memory {
	bucket := buckettest.StartMemory(noSetenv{n.T})
	ln, err := net.Listen("tcp", "10.0.0.100:0")
	n.must(err)
	n.Cleanup(func() { ln.Close() })
	go http.Serve(ln, bucket)
	bucket.URL = strings.Replace(bucket.URL, n.find(bucket.URL, "http://([^&]+)"), ln.Addr().String(), 1)
	n.settings = buckettest.Env()
	return bucket
}

func TestAdviceOfBootstrapWithoutData(t *testing.T) {
	eachIsolated(t, map[string]func(*network){
		"StartAgainBesideBackups": func(n *network) {
			n.save("backups/other.seqbackup", lostSet(), 0)
			before := n.checksums("backups")
			node := n.startClosed("--data srv/n1 --backup-dir backups")
			node.logged(startAgain)
			stop(node)
			n.run("mv srv/n1 srv/aside")
			n.serve("--data srv/n1 --backup-dir new")
			n.expectNext(1)
			n.expectUnchanged("backups", before)
		},
		"StartAgainBesideABucket": func(n *network) {
			theirs, own := n.startBucket(), n.startBucket()
			theirs.Put("s1-n1-old.seqbackup", []byte("of another cluster"))
			node := n.startClosed(`--data srv/n1 --backup-dir backups --backup-url "` + theirs.URL + `"`)
			node.logged("the bucket has backups.*" + startAgain)
			stop(node)
			n.run("mv srv/n1 srv/aside")
			n.serve(`--data srv/n1 --backup-dir new --backup-url "` + own.URL + `"`)
			n.expectNext(1)
			if names := theirs.Names(); len(names) != 1 {
				n.Fatalf("the other cluster's bucket has %v", names)
			}
		},
		"StartOnceWithoutTheBucket": func(n *network) {
			n.settings = buckettest.Env()
			node := n.start(plain(1, "n1", `--backup-dir backups --backup-url "s3://b1b/c?endpoint=http://127.0.0.1:1"`))
			node.logged("start it once without backup_url")
			node.kill()
			once := n.serve("--backup-dir backups")
			n.expectNext(1)
			stop(once)
			startAll(node)
			n.expectNext(2)
		},
		"RecoverFromTheBackups": func(n *network) {
			n.save("backups/own.seqbackup", lostSet(), 0)
			node := n.startClosed("--backup-dir backups")
			node.logged("waits for seqctl restore or seqsvr recover")
			n.advice(recoverLine(node, ""), "stop this node before you recover it")
			stop(node)
			n.run(recoverLine(node, "--backup "+n.advice(recoverLine(node, ""), `with --backup, such as (\S+)`)))
			startAll(node)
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
		"RestoreIntoASetThatIsOpenAlready": func(n *network) {
			n.save("saved/b", lostSet(), 0)
			stop(n.serve(""))
			restore := n.serve("--found-closed").logged("to restore a backup, use (seqctl restore --close)")
			n.run(asCommand(restore) + " --yes saved/b")
			n.expectAbove(issued, 1)
		},
	})
}

func TestAdviceOfChangedBootstrapSettings(t *testing.T) {
	eachIsolated(t, map[string]func(*network){
		"MistypedIdentity": func(n *network) {
			stop(n.serve(""))
			for i, flag := range []string{"--cluster-id ", "--cluster ", "--node "} {
				mistyped := "timeout 60 " + plain(1, "n1", flag+"typo")
				own := n.advice(mistyped, `is "(\S+)", want "typo": correct the setting`)
				node := n.serve(flag + own)
				n.expectNext(int64(i + 1))
				stop(node)
			}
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
