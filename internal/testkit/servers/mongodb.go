package servers

import (
	"net"
	"os/exec"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// MongoDB starts a server for the test, with any further flags, and returns its address.
func MongoDB(t testing.TB, flags ...string) (addr string) {
	t.Helper()
	testenv.NeedPrograms(t, "mongod")
	addr = testenv.FreeAddr(t)
	host, port, _ := net.SplitHostPort(addr)
	cmd := exec.Command("mongod", "--dbpath", t.TempDir(), "--bind_ip", host, "--port", port,
		"--nounixsocket", "--wiredTigerCacheSizeGB", "0.25")
	cmd.Args = append(cmd.Args, flags...)
	child.StartFor(t, cmd)
	testenv.EventuallySucceeds(t, startTimeout, func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return addr
}
