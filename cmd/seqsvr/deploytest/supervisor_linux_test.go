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
	p := s.start("prlimit --core=0 env NOTIFY_SOCKET=n " + setting("Environment") + " seqsvr run --data data --arena-dir shm" + freePorts)
	s.must(socket.SetDeadline(time.Now().Add(waitTimeout)))
	message := make([]byte, 100)
	n, _, err := socket.ReadFrom(message)
	if err != nil || string(message[:n]) != "READY=1" {
		t.Fatalf("notification %q, %v", message[:n], err)
	}
	s.run("seqsvr health --http "+p.addr("http"), "ready")

	s.must(p.cmd.Process.Signal(syscall.SIGSEGV))
	if err := p.cmd.Wait(); err == nil || p.cmd.ProcessState.ExitCode() == 2 || !strings.Contains(p.log.String(), "SIGSEGV") {
		t.Errorf("a crash ends with %v, which systemd does not restart", err)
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
