package deploytest_test

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestSystemdIsNotifiedAndCrashExitCodeAllowsRestart(t *testing.T) {
	s := newShell(t)
	unit, err := os.ReadFile("../../../deploy/package/seqsvr.service")
	s.must(err)
	setting := func(key string) string {
		return string(regexp.MustCompile("(?m)^" + key + "=(.*)$").FindSubmatch(unit)[1])
	}
	if setting("Type") != "notify" || setting("RestartPreventExitStatus") != "2" || setting("LimitCORE") != "0" {
		t.Fatalf("this test does not match the unit:\n%s", unit)
	}
	socket, err := net.ListenPacket("unixgram", filepath.Join(s.dir, "n"))
	s.must(err)
	defer socket.Close()
	s.must(socket.SetDeadline(time.Now().Add(waitTimeout)))
	// awaitMessage returns the messages up to the first that has the prefix.
	awaitMessage := func(prefix string) (all string) {
		message := make([]byte, 4096)
		for n := 0; !strings.HasPrefix(string(message[:n]), prefix); all += string(message[:n]) + "\n" {
			n, _, err = socket.ReadFrom(message)
			s.must(err)
		}
		return all
	}
	alone := s.start("env NOTIFY_SOCKET=n seqsvr run --data alone --arena-dir shm --node n2 --join 127.0.0.1:1" + freePorts)
	if got := awaitMessage("STATUS=not ready: "); strings.Count(got, "\n") != 1 || !strings.Contains(got, "store") {
		t.Errorf("a node without its cluster reports %q", got)
	}
	alone.kill()

	p := s.start("prlimit --core=0 env NOTIFY_SOCKET=n " + setting("Environment") + " seqsvr run --data data --arena-dir shm" + freePorts)
	if got := awaitMessage("STATUS=ready"); !strings.Contains(got, "READY=1\n") {
		awaitMessage("READY=1")
	}
	awaitReady(p)
	s.run("seqsvr health --http "+p.addr("http"), "ready")

	s.must(p.Signal(syscall.SIGSEGV))
	if code := p.exitCode(); code == 0 || code == 2 || !strings.Contains(p.Log(), "SIGSEGV") {
		t.Errorf("a crash ends with %v, which systemd does not restart", p.Cmd().ProcessState)
	}
	s.run("seqsvr run --lease-ttl soon || test $? = 2")
}

func TestOversizedSettingsFilesAreRefused(t *testing.T) {
	s := newShell(t)
	for _, command := range []string{
		"seqsvr run --config", "seqsvr health --config", "storesvr --config", "allocsvr --config",
		"seqctl --server 127.0.0.1:1 status --token-file", "seqctl --server 127.0.0.1:1 status --ca",
	} {
		s.fails(command+" /dev/zero", "limit of 4 MiB")
	}
}
