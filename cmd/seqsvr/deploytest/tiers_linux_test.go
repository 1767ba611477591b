package deploytest_test

import (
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

// bootstrapTiers follows the page on separate tiers. The last block of that section is a configuration file.
func (n *network) bootstrapTiers() { n.follow(n.blocksOf("separate-tiers", "Bootstrap a cluster")[:2]) }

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
		n.run("rm cluster/admin/prometheus/seqsvr-node-st3.yml")
		n.awaitOwners(c, 3)

		blocks = n.blocksOf("separate-tiers", "Add a Set")
		awaitReady(n.startFromPage(blocks[0])...)
		n.run(asPatientAdmin + blocks[1])
		n.run(asPatientAdmin+"seqctl -o json alloc 999999; seqctl -o json route 999999", `"first":8,`, `"set":"s2"`, `"owner":"a4"`)
		l.awaitAll()
		n.eventually(asAdmin + "seqctl status --check")

		// Every process is a target of the Prometheus job.
		metrics := n.run(asAdmin + `seqctl user add prometheus --role read --out token; cd cluster/admin/prometheus
			for target in $(cut -d'"' -f2 seqsvr-node-*.yml); do
				curl -sSf --retry 30 --retry-delay 1 --retry-all-errors --cacert seqsvr-ca.crt --oauth2-bearer $(cat ../../../token) https://$target/metrics
			done`)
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
