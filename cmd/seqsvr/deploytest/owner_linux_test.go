package deploytest_test

import (
	"strings"
	"testing"
)

func TestAStartAsRootLeavesTheFilesToTheServiceUser(t *testing.T) {
	isolated(t, func(n *network) {
		// The service user cannot enter the directory of the test's binaries.
		n.run("cp $(command -v seqsvr) 10.0.0.1/lib; chown 65534:65534 10.0.0.1/lib; chmod 1777 10.0.0.1/shm")
		asRoot := plain(1, "n1", "--backup-dir /var/lib/backups --backup-every 1s")
		asService := strings.Replace(asRoot, "seqsvr run", "setpriv --reuid=65534 --regid=65534 --clear-groups /var/lib/seqsvr run", 1)
		var last int64
		for _, line := range []string{asRoot, asService, asRoot, asService} {
			n.run("rm -f 10.0.0.1/lib/backups/*")
			node := n.start(line)
			awaitReady(node)
			if next := n.expectAbove(last, 1); next != last+1 {
				n.Fatalf("%d follows %d", next, last)
			}
			last++
			n.eventually("ls 10.0.0.1/lib/backups/*.seqbackup")
			node.kill()
			// A temporary file can be caught just before it changes its owner, and does no harm.
			if left := n.run("find 10.0.0.1/lib 10.0.0.1/shm -mindepth 1 -user root ! -name seqsvr ! -name '.*' ! -path '*.tmp*'"); left != "" {
				n.Fatalf("root owns:\n%s", left)
			}
		}

		n.run("chown 0 10.0.0.1/lib/data/identity.json")
		out, err := n.try(asService)
		if err == nil || !strings.Contains(out, "belongs to user 0") || strings.Contains(out, "no data") {
			n.Fatalf("with an unreadable file: %v\n%s", err, out)
		}
	})
}
