package deploy

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// TestDistChartRestoresThroughAPodThatIsNotReady follows the recovery procedures in kubernetes.md.
func TestDistChartRestoresThroughAPodThatIsNotReady(t *testing.T) {
	r := newRelease(t, 3)
	operator := r.operator
	// As with kubectl port-forward, localhost reaches one pod, and the pods' own names are
	// unreachable.
	write(t, operator.dir+"/etc/hosts", fmt.Sprintf("%s localhost\n%s %s\n", r.pods[0].ip, operator.ip, strings.Join(r.hosts, " ")))
	seqctl := func(args string) string {
		return output(t, operator.command(strings.Fields("seqctl --server localhost:7100 --timeout 60s "+args)...))
	}
	next := func() int64 {
		var reply struct{ First int64 }
		must(t, json.Unmarshal([]byte(seqctl("-o json alloc 42")), &reply))
		return reply.First
	}
	r.install("replicas=3").start(r.pods...)
	last := next()

	for _, volume := range []string{"backups", "data"} {
		source := r.pods[1].dir + "/var/lib/seqsvr/" + volume + "/node"
		if volume == "backups" {
			testenv.EventuallySucceeds(t, waitLimit, func() error { _, err := newestBackup(source); return err })
		}
		stopAll(r.pods...)
		run(t, "cp", "-a", source, operator.dir+"/tmp/"+volume)
		if volume == "data" {
			seqctl("backup /tmp/data/left.seqbackup --data /tmp/data")
		}
		backup, err := newestBackup(operator.dir + "/tmp/" + volume)
		must(t, err)

		spec := r.install("config.found_closed=true,config.lease_ttl=5s") // A short lease speeds up the restore, which waits for leases to expire.
		for _, pod := range r.pods {
			pod.start(spec.Args)
		}
		testenv.EventuallySucceeds(t, waitLimit, func() error {
			if out, _ := r.pods[0].command("seqsvr", "health").CombinedOutput(); !strings.Contains(string(out), "seqctl restore") {
				return fmt.Errorf("not waiting for a restore: %s", out)
			}
			return nil
		})
		awaitProbes(r.pods, spec.Startup, spec.Liveness)
		if spec.Readiness.check(r.pods[0]) == nil {
			t.Error("a closed pod is ready")
		}
		seqctl("restore --yes " + strings.TrimPrefix(backup, operator.dir))
		awaitProbes(r.pods, spec.Readiness)
		restored := next()
		if restored <= last {
			t.Fatalf("got %d after %d, with a restore from %s", restored, last, volume)
		}

		// The found_closed setting, which makes a new cluster wait for a restore, is still on. It
		// must not stop this cluster when a single pod loses its data.
		stopAll(r.pods[0])
		r.pods[0].volume("/var/lib/seqsvr/data")
		spec.start(r.pods[0])
		if last = next(); last != restored+1 {
			t.Fatalf("got %d after %d, with a replaced volume", last, restored)
		}
	}
}

func newestBackup(dir string) (string, error) {
	files, _ := filepath.Glob(dir + "/*.seqbackup")
	if len(files) == 0 {
		return "", fmt.Errorf("%s has no backup", dir)
	}
	return files[len(files)-1], nil
}
