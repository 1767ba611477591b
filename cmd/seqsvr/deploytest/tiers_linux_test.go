package deploytest_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client"
)

// startFromPage runs a block's local commands, and starts the servers on their machines.
func (n *network) startFromPage(block string) (started []*process) {
	onHost := regexp.MustCompile(`^(.*?) +# on (\S+)$`)
	for line := range strings.SplitSeq(strings.TrimSpace(block), "\n") {
		switch m := onHost.FindStringSubmatch(line); {
		case m == nil:
			n.run(line)
		case strings.Contains(m[1], " create "):
			n.run(on(m[2], m[1]))
		default:
			started = append(started, n.startOnly(on(m[2], m[1])))
		}
	}
	return started
}

// bootstrapTiers follows the page on separate tiers, but with two named AllocSvrs in place of the pool.
func (n *network) bootstrapTiers() {
	blocks := n.blocksOf("separate-tiers", "Bootstrap a cluster")
	blocks[0] = strings.Replace(blocks[0], "--pool seq.example.com", "--allocs a1=10.0.0.1,a2=10.0.0.2", 1)
	blocks[0], _, _ = strings.Cut(blocks[0], "allocsvr --config")
	blocks[0] += "allocsvr --config cluster/a1/allocsvr.yaml # on 10.0.0.1\nallocsvr --config cluster/a2/allocsvr.yaml # on 10.0.0.2\n"
	blocks[1] = strings.Replace(blocks[1], "--env app.env", "--out app.token", 1)
	n.follow(blocks)
}

// scrapeAll returns the metrics of the targets that a node lists, with the credentials of the job from seqsvr init.
func (n *network) scrapeAll(node string) string {
	return n.run(`cd cluster/admin/prometheus
		get() { curl -sSf --retry 30 --retry-delay 1 --retry-all-errors --cacert seqsvr-ca.crt --oauth2-bearer $(cat seqsvr.token) https://$1; }
		for target in $(get ` + node + `/targets | grep -oE '[a-z0-9.]+:[0-9]+'); do get $target/metrics; done`)
}

const addPrometheus = "seqctl user add prometheus --role read --out cluster/admin/prometheus/seqsvr.token"

func TestPoolOutlivesItsMembers(t *testing.T) {
	isolated(t, func(n *network) {
		n.addMachine(5)
		n.addMachine(6)
		n.settings = []string{"SEQ_LEASE_TTL=10s"}
		resolve := func(members ...int) {
			hosts := "127.0.0.1 localhost\n"
			for i := 4; i <= 6; i++ {
				hosts += fmt.Sprintf("10.0.0.%d m%[1]d.seq.example.com\n", i)
			}
			for _, i := range members {
				hosts += fmt.Sprintf("10.0.0.%d seq.example.com\n", i)
			}
			n.must(os.WriteFile(filepath.Join(n.dir, "hosts"), []byte(hosts), 0o644))
		}
		resolve(4, 5)
		n.run("mount --bind hosts /etc/hosts")
		// Each machine has its own host name.
		blocks := n.blocksOf("separate-tiers", "Bootstrap a cluster")
		stores, memberLine, _ := strings.Cut(blocks[0], "allocsvr --config")
		memberLine, _, _ = strings.Cut("allocsvr --config"+memberLine, "#")
		startMember := func(i int) *process {
			return n.startOnly(on(fmt.Sprint("10.0.0.", i), fmt.Sprintf(`unshare --uts sh -c "hostname m%d; exec %s"`, i, memberLine)))
		}
		n.follow([]string{stores})
		first := []*process{startMember(4), startMember(5)}
		awaitReady(first...)
		n.run(blocks[1], "m4@seq.example.com", "m5.seq.example.com:7100")
		n.eventually(asAdmin + "seqctl status --check")
		n.run(asAdmin + addPrometheus)
		const asApp = "set -a; . ./app.env; seqctl --timeout 1m -o json alloc 7"
		n.run(asApp, `"first":1,`)

		// The next member has the renewed certificate of a new CA.
		n.run("seqctl certs rotate-ca cluster; sleep 2; seqctl certs renew cluster; sleep 2; seqctl certs rotate-ca cluster --finish")
		awaitReady(startMember(6))
		stop(first...)
		n.run(asApp, `"first":2,`) // The common name still leads to the former members.
		n.fails(asAdmin+"seqctl status --check", "only one AllocSvr")
		n.run(asAdmin+"seqctl nodes prune-env cluster/admin/env", "dropped none")
		resolve(6)
		n.run("set -a; . ./app.env; curl -sSf --cacert $SEQ_CA --oauth2-bearer $SEQ_TOKEN $SEQ_URLS/v1/current?key=7", `"current":2`)
		for _, node := range []string{"10.0.0.1:7190", "seq.example.com:7180"} {
			if got := strings.Count(n.scrapeAll(node), "seqsvr_set_info{"); got != 4 {
				n.Errorf("%s lists %d targets, want three stores and one member", node, got)
			}
		}
		if _, err := exec.LookPath("prometheus"); err == nil {
			n.startOnly("prometheus --config.file cluster/admin/prometheus/prometheus.yml --web.listen-address 127.0.0.1:9090")
			n.eventually(`curl -sSf 127.0.0.1:9090/api/v1/query --data-urlencode 'query=sum(up) == 4 and count(up{pool!=""}) == 1' | grep value`)
		}
		n.fails("storesvr --config cluster/st1/storesvr.yaml --check-config --tls-cert cluster/pool/pool.crt --tls-key cluster/pool/pool.key", "issued to seqsvr://seqsvr/pool/")

		// Prometheus must keep the targets of a Set that is down.
		killAll(n.nodes...)
		n.run("cd cluster/admin/prometheus; curl -s --cacert seqsvr-ca.crt --oauth2-bearer $(cat seqsvr.token) -w %{http_code} https://seq.example.com:7180/targets",
			"Set s1", "503")
	})
}

func TestSeparateTiersGrowFromTheFoldersOfInit(t *testing.T) {
	isolated(t, func(n *network) {
		n.addMachine(5)
		n.settings = []string{"SEQ_LEASE_TTL=10s"} // No machine is lost, and a busy one must skip no number.
		const asPatientAdmin = asAdmin + `seqctl() { command seqctl --timeout 1m "$@"; }; `

		n.bootstrapTiers()
		n.eventually(asAdmin + "seqctl status --check")
		n.fails("seqctl --server 10.0.0.1:7100 --timeout 1s alloc 1", "TLS")
		n.fails("seqctl --server 10.0.0.1:7100 --ca cluster/admin/ca.crt alloc 1", "needs a login")
		n.fails("seqctl --server 10.0.0.3:7110 --ca cluster/admin/ca.crt user list", "needs a login")
		n.run(asPatientAdmin + "seqctl alloc 999999 -n 7")
		c := n.dialAsApp("10.0.0.1:7100,10.0.0.2:7100")
		l := n.startLoad(c)

		blocks := n.blocksOf("separate-tiers", "Add nodes")
		added := n.startFromPage(blocks[0])
		awaitReady(added[1])
		n.run(asPatientAdmin + blocks[1])
		awaitReady(added[0])
		n.nodes[2].kill()
		n.awaitOwners(c, 3)

		blocks = n.blocksOf("separate-tiers", "Add a Set")
		awaitReady(n.startFromPage(blocks[0])...)
		n.run(asPatientAdmin + blocks[1])
		n.run(asPatientAdmin+"seqctl -o json alloc 999999; seqctl -o json route 999999", `"first":8,`, `"set":"s2"`, `"owner":"a4"`)
		l.awaitAll()
		n.eventually(asAdmin + "seqctl status --check")

		// Every process is a target of the Prometheus job.
		n.run(asAdmin + addPrometheus)
		metrics := n.scrapeAll("10.0.0.1:7190")
		for labels, want := range map[string]int{`"s1",tier="store"`: 3, `"s1",tier="alloc"`: 3, `"s2",tier="store"`: 1, `"s2",tier="alloc"`: 1} {
			if got := strings.Count(metrics, "seqsvr_set_info{set="+labels); got != want {
				n.Errorf("%d targets have the Set %s, want %d", got, labels, want)
			}
		}
	})
}

func TestSeparateTiersAreRecoveredByTheManual(t *testing.T) {
	isolated(t, func(n *network) {
		n.bootstrapTiers()
		app, key := n.dialAsApp("10.0.0.1:7100,10.0.0.2:7100"), client.UID(7)
		last := n.allocate(app, key)
		killAll(n.nodes...)
		n.run("rm -r 10.0.0.[23]/lib/seqsvr/st*")
		n.fails("seqsvr recover --config cluster/st1/storesvr.yaml", "needs the binary storesvr")

		recovered := n.startFromPage(n.blocksOf("recovery", "With separate tiers")[0])
		startAll(n.nodes[1:]...)
		if next := n.allocate(app, key); next <= last {
			t.Fatalf("%d follows %d", next, last)
		}
		stop(recovered...) // The emptied stores must have votes by now.
		n.allocate(app, client.Name("conv", "a"))
	})
}
