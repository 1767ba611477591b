package servers

import (
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// This file runs redis-server for tests.

// Redis is a redis-server process that is killed when the test ends.
type Redis struct {
	*child.Process
	Addr string

	t       testing.TB
	dir     string
	options []string
}

// StartRedis runs redis-server with the given extra options. It skips the test if redis-server is not
// installed.
func StartRedis(t testing.TB, options ...string) *Redis {
	t.Helper()
	testenv.NeedPrograms(t, "redis-server")
	s := &Redis{t: t, Addr: testenv.FreeAddr(t), dir: t.TempDir(), Process: child.For(t, "redis-server"), options: options}
	s.Again()
	return s
}

// Again restarts a stopped redis-server, which reloads its data from disk.
func (s *Redis) Again() {
	s.t.Helper()
	args := []string{"--port", portOf(s.Addr), "--bind", "127.0.0.1", "--save", "", "--dir", s.dir}
	must(s.t, s.Start(exec.Command("redis-server", append(args, s.options...)...)))
	testenv.Eventually(s.t, startTimeout, "redis-server", func() bool { return !s.Running() || s.isReady() })
	if !s.Running() {
		s.t.Fatal("redis-server does not start")
	}
}

// isReady reports whether this server, and not another one on the same port, answers commands.
func (s *Redis) isReady() bool {
	c, err := net.Dial("tcp", s.Addr)
	if err != nil {
		return false
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(time.Second))
	if _, err := c.Write([]byte("CONFIG GET dir\r\n")); err != nil {
		return false
	}
	b := make([]byte, 4096)
	n, _ := c.Read(b)
	return strings.Contains(string(b[:n]), s.dir)
}

// Kill terminates the server as a crash would.
func (s *Redis) Kill() { _ = s.Process.Kill() }
