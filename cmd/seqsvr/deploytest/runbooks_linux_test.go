package deploytest_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestOperationsRunbooksWorkUnderLoad(t *testing.T) {
	isolated(t, func(n *network) {
		// Six nodes share this machine, so use long timeouts: a stall must not look like a node
		// failure.
		n.prelude = `export SEQ_LEASE_TTL=8s SEQ_RAFT_TIMEOUT=1500ms; seqctl() { command seqctl --timeout 30s "$@"; }; `
		for i := 5; i <= 9; i++ {
			n.addMachine(i)
		}
		n.refusals = []string{
			"already exists", "is another process on this port", "a rotation is under way", "no rotation is pending",
			"there is no node", "stop this node", "mv: cannot stat", "is not wholly owned",
		}
		n.follow(n.blocks("Bootstrap a cluster"))
		// The application rereads its token only when the runbook says so.
		var token atomic.Value
		switchToken := func() { token.Store(n.read("app.token")) }
		switchToken()
		c := n.dial(allNodes, client.WithCAFile(filepath.Join(n.dir, "cluster/admin/ca.crt")),
			client.WithTokenSource(func() string { return token.Load().(string) }))
		l := n.startLoad(c)
		step := func(page, heading string) {
			t.Helper()
			n.follow(n.blocksOf(page, heading))
			l.awaitAll()
		}

		before := n.read("cluster/n1/n1.crt")
		step("security", "Renew certificates")
		if n.read("cluster/n1/n1.crt") == before {
			t.Error("the certificate was not renewed")
		}
		n.run(asAdmin + "seqctl status")

		// Only a restart makes the application connect again, and verify the new CA's certificates.
		n.follow(n.blocksOf("security", "Rotate the CA"))
		for _, node := range n.nodes {
			stop(node)
			awaitReady(node.start())
			l.awaitAll()
		}

		n.fails(asAdmin+"seqctl --token-file app.token audit", "needs operate")
		step("security", "Change a user")
		n.eventually(asAdmin + "seqctl --token-file app.token audit")

		rotation := n.blocksOf("security", "Rotate a token")
		begin, deploy, finish, replace := rotation[:1], rotation[1:2], rotation[2:3], rotation[3:]
		n.follow(begin)
		n.run("cp app.token former.token; mv app.token.new lost.token")
		n.fails(asAdmin+begin[0], "--replace")
		n.fails(asAdmin+finish[0], "nothing was revoked")
		n.follow(replace)
		l.awaitAll()
		n.follow(deploy)
		n.eventually(asAdmin + "seqctl --token-file app.token current 1")
		switchToken()
		n.fails(asAdmin+replace[0], "nothing was revoked")
		n.follow(finish)
		n.eventually(asAdmin + "! seqctl --token-file former.token current 1 && ! seqctl --token-file lost.token current 1")
		l.awaitAll()

		l.lossy.Store(true)
		n.lose(2)
		l.awaitAll()
		l.lossy.Store(false)
		step("recovery", "Replace a dead machine")
		n.eventually(asAdmin + "seqctl status --check")

		step("scaling", "Add a Set")
		n.run("grep -q 10.0.0.4:7110 cluster/m1/seqsvr.yaml; ! grep 10.0.0.3 cluster/admin/env cluster/m1/seqsvr.yaml")
		for _, above := range []uint64{uid(0), uid(keyCount)} { // A space with few uids is not balanced.
			n.run(asAdmin + fmt.Sprintf("seqctl --timeout 30s alloc $(seq %d %d)", above+1, above+100))
		}
		n.runCommands(". cluster/admin/env\n" + strings.ReplaceAll(n.blocksOf("scaling", "Migrate keys between Sets")[0], "$ ", ""))
		l.awaitAll()
		if r, err := c.Route(t.Context(), client.UID(uid(0))); err != nil || r.Set != "s2" {
			t.Fatalf("route after the move: %+v, %v", r, err)
		}

		l.lossy.Store(true)
		n.lose(1)
		n.lose(3)
		n.nodes[0].kill()
		runbook := n.blocksOf("recovery", "Recover lost data")
		n.follow(runbook[:1])
		l.awaitAll()
		l.lossy.Store(false)
		n.follow(runbook[1:])
		l.awaitAll()
		n.eventually(asAdmin + "seqctl status --check")

		n.run("ip link set to-10.0.0.2 up")
		n.refused(n.nodes[1].line, "recovered without it")
		l.awaitAll()
	})
}

func TestOldMachinesStopAfterARecoveryOnANewOne(t *testing.T) {
	isolated(t, func(n *network) {
		n.prelude = `export SEQ_LEASE_TTL=8s SEQ_RAFT_TIMEOUT=1500ms; `
		n.follow(n.blocks("Bootstrap a cluster"))
		n.run(asAdmin + "seqctl --timeout 30s alloc 42; mkdir saved; seqctl --timeout 30s backup saved/1.seqbackup")
		old := n.nodes
		for i := range old {
			n.lose(i)
		}
		n.nodes = nil
		n.follow(n.blocksOf("recovery", "On new machines"))
		n.run(asAdmin + "seqctl --timeout 30s alloc 42")

		// Nothing in their settings or data names the new machine.
		for i, p := range old {
			n.run(fmt.Sprintf("ip link set to-10.0.0.%d up", i+1))
			old[i] = p.start()
		}
		for _, p := range old {
			if p.exitCode() != 2 || strings.HasPrefix(p.Stdout(), "ready") {
				t.Fatalf("%s: %v", p.line, p.Cmd().ProcessState)
			}
		}
		stop(n.nodes...)
		n.refused(old[0].line, "recovered without it")
	})
}

func TestRecoveryCanBeKilledAndRepeated(t *testing.T) {
	isolated(t, func(n *network) {
		n.startPlain("--backup-dir /var/lib/backups")
		c, last := n.dial(allNodes), int64(0)
		advances := func(after string) {
			t.Helper()
			r, err := c.AllocN(t.Context(), client.UID(42), 1000)
			if err != nil || r.First <= last || last > 0 && r.Discontinuity == nil {
				t.Fatalf("after %s: %+v, %v; the key stood at %d", after, r, err, last)
			}
			last = r.First + 999
		}
		advances("the start")
		n.run(plainCtl + "backup chat.seqbackup")
		recovery := strings.Replace(n.nodes[0].line, "seqsvr run", "seqsvr recover --yes", 1)
		offline := strings.Replace(recovery, "--yes", "--yes --no-start", 1)
		n.fails(offline, "stop this node")
		stop(n.nodes[0])
		n.fails(offline, "still runs Set s1")
		n.nodes[1].kill()
		n.nodes[2].kill()
		n.fails(strings.Replace(offline, "--yes", "", 1), "pass --yes")

		began := time.Now()
		n.run(offline, "assuming that no counter grew")
		took, random := time.Since(began), testenv.Rand(1, 2)
		for range 10 {
			p := n.start(offline)
			time.Sleep(time.Duration(random.Int64N(int64(took))))
			p.kill()
		}
		startAll(n.nodes[0])
		advances("interrupted recoveries")
		n.run("ls 10.0.0.1/lib/data/before-recovery-*/raft.db; ! ls 10.0.0.1/lib/data/recovery.tmp")

		// Restart the two nodes that still have pre-recovery data. Both must exit with an error,
		// even though they form a majority of the old Raft group.
		for _, p := range []*process{n.nodes[1].start(), n.nodes[2].start()} {
			if p.exitCode() != 2 || strings.HasPrefix(p.Stdout(), "ready") {
				t.Fatalf("%s: %v", p.line, p.Cmd().ProcessState)
			}
		}

		fromBackup := strings.Replace(offline, "--yes", "--yes --backup chat.seqbackup", 1)
		for life := range 2 {
			n.nodes[0].kill()
			n.run(fromBackup, "which is newer than chat.seqbackup")
			startAll(n.nodes[0])
			advances(fmt.Sprint("recovery ", life, " from the backup and newer data"))

			n.nodes[0].kill()
			n.run("rm -r 10.0.0.1/lib/data")
			n.fails(offline, "--backup")
			n.run(fromBackup)
			startAll(n.nodes[0])
			advances(fmt.Sprint("recovery ", life, " from the backup"))
		}

		// The other two nodes rejoin with empty data directories, but keep their backups and shared
		// memory.
		n.run("rm -r 10.0.0.[23]/lib/data")
		startAll(n.nodes[1:]...)
		n.eventually(plainCtl + "status --check")
		n.run(plainCtl + "nodes | grep -c ' store ' | grep 3")
	})
}

func TestCARotationKeepsHostNamesAndIssuesCertificatesToNewNodes(t *testing.T) {
	s := newShell(t)
	s.run("seqsvr init --nodes n1=10.0.0.1 --hosts seq.example.com --out c; cp c/ca/ca.crt old.crt")
	s.run("seqctl certs rotate-ca c --finish", "no CA was removed")
	s.run("seqctl certs rotate-ca c")
	s.fails("seqctl certs rotate-ca c", "under way")
	s.fails("seqctl certs rotate-ca c --finish", "still signed by the old CA")
	s.fails("seqctl certs renew c --add-host n7=10.0.5.1", "NODE=HOST")
	s.run("seqsvr init --nodes n2=10.0.0.2 --join 10.0.0.1 --out c; grep 10.0.0.2:7100,10.0.0.1:7100 c/admin/env")
	s.run("seqctl certs renew c --add-host n1=10.0.5.1; seqctl certs rotate-ca c --finish")
	s.run("seqsvr init --set s2 --nodes m1=10.0.1.1 --out c")
	for node, hosts := range map[string][]string{"n1": {"10.0.0.1", "10.0.5.1"}, "n2": {"10.0.0.2"}, "m1": {"10.0.1.1"}} {
		dir := filepath.Join(s.dir, "c", node)
		pair, err := certs.LoadPair(filepath.Join(dir, node+".crt"), filepath.Join(dir, node+".key"))
		s.must(err)
		for file, trusted := range map[string]bool{"c/n1/ca.crt": true, "c/admin/ca.crt": true, "c/admin/prometheus/seqsvr-ca.crt": true, "old.crt": false} {
			roots, err := certs.Roots(filepath.Join(s.dir, file))
			s.must(err)
			for _, host := range append(hosts, "seq.example.com", "localhost") {
				if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host}); (err == nil) != trusted {
					t.Errorf("%s as %s with %s: %v", node, host, file, err)
				}
			}
		}
	}
	s.run("test $(grep -c BEGIN c/n1/ca.crt) = 1; cp old.crt c/admin/ca.crt")
	s.fails("seqsvr init --nodes n3=10.0.0.3 --join 10.0.0.1 --out c", "does not trust")
	s.fails("seqctl certs renew c", "nothing was written")
}

func TestExpiredCAIsNamedAndCanBeRotated(t *testing.T) {
	s := newShell(t)
	s.run("seqsvr init --nodes n1=127.0.0.1:1 --out c")
	expired := certstest.NewValidFor(t, "seqsvr", -time.Minute)
	node := expired.Files("n1")
	s.run(fmt.Sprintf("rm c/admin/admin.*; cp %s %s c/n1; for d in ca admin n1; do cp %s c/$d; done; cp %s/ca.key c/ca",
		node.Cert, node.Key, node.CA, filepath.Dir(node.CA)))
	const named = `the CA certificate "seqsvr" expired on`
	run := "seqsvr run --config c/n1/seqsvr.yaml --data data --backup-dir backups --arena-dir shm" + freePorts
	for _, command := range []string{run, run + " --check-config", "seqsvr health --config c/n1/seqsvr.yaml", "seqctl certs renew c", "seqctl certs client ann --dir c/ca"} {
		s.fails(command, named)
	}

	// This server stands for a node that was started before the CA expired.
	pair, err := certs.LoadPair(node.Cert, node.Key)
	s.must(err)
	running := httptest.NewUnstartedServer(nil)
	running.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	running.StartTLS()
	defer running.Close()
	status := "seqctl --ca c/admin/ca.crt status --server " + running.Listener.Addr().String()
	s.fails(status, named)
	s.run("seqctl certs rotate-ca c", "Restart every other client")
	s.fails(status, named)

	s.run("seqctl certs renew c; seqctl certs client admin --dir c/ca")
	p := s.start(run)
	awaitReady(p)
	s.run("seqctl --ca c/admin/ca.crt --cert c/ca/admin.crt --key c/ca/admin.key --timeout 30s status --server " + p.addr("listen"))
}
