package chaos

import (
	"bufio"
	"context"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestMain(m *testing.M) {
	defer testenv.RemoveBinaries()
	m.Run()
}

// dev is a `seqsvr dev` process that keeps its directory and address across restarts.
type dev struct {
	dir, listen string
	cmd         *exec.Cmd
}

const readyWithin = 30 * time.Second

func startDev(t *testing.T, dir string) *dev {
	t.Helper()
	d := &dev{dir: dir, listen: testenv.FreeAddr(t)}
	t.Cleanup(func() {
		if d.cmd != nil {
			d.stop(t) // also removes the shared-memory files
		}
	})
	d.start(t)
	return d
}

func (d *dev) start(t *testing.T) {
	t.Helper()
	begin := time.Now()
	d.cmd = exec.Command(testenv.Binary(t, "seqsvr"), "dev", "--data", d.dir, "--listen", d.listen, "--redis", "127.0.0.1:0", "--http", "127.0.0.1:0")
	d.cmd.SysProcAttr = cluster.ChildAttr()
	d.cmd.Stderr = t.Output()
	stdout, err := d.cmd.StdoutPipe()
	must(t, err)
	must(t, d.cmd.Start())
	ready := make(chan bool, 1)
	go func() {
		sc := bufio.NewScanner(stdout)
		ready <- sc.Scan() && strings.HasPrefix(sc.Text(), "ready listen="+d.listen)
		for sc.Scan() {
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), readyWithin)
	defer cancel()
	select {
	case ok := <-ready:
		if !ok {
			t.Fatal("seqsvr dev did not get ready")
		}
		t.Logf("ready after %v", time.Since(begin).Round(time.Millisecond))
	case <-ctx.Done():
		t.Fatalf("seqsvr dev was not ready within %v", readyWithin)
	}
}

func (d *dev) kill(t *testing.T) {
	t.Helper()
	must(t, d.cmd.Process.Kill())
	_ = d.cmd.Wait()
	d.cmd = nil
}

func (d *dev) stop(t *testing.T) {
	t.Helper()
	must(t, d.cmd.Process.Signal(syscall.SIGTERM))
	if err := d.cmd.Wait(); err != nil {
		t.Errorf("seqsvr dev did not stop in order: %v", err)
	}
	d.cmd = nil
}
