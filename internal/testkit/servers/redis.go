package servers

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// This file runs redis-server for tests.

// Redis is a redis-server process that is killed when the test ends.
type Redis struct {
	Addr string

	t    testing.TB
	args []string
	cmd  *exec.Cmd
	over chan struct{}
}

// StartRedis runs redis-server with the given extra options. It skips the test if redis-server is not
// installed.
func StartRedis(t testing.TB, options ...string) *Redis {
	t.Helper()
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skip("redis-server is not on the PATH: Debian's package of that name has it")
	}
	s := &Redis{t: t, Addr: testenv.FreeAddr(t)}
	t.Cleanup(s.Kill)
	_, port, _ := net.SplitHostPort(s.Addr)
	s.args = append([]string{"--port", port, "--bind", "127.0.0.1", "--save", "", "--dir", t.TempDir()}, options...)
	if !s.run() {
		t.Fatal("redis-server does not start")
	}
	return s
}

// PID returns the ID of the server's process.
func (s *Redis) PID() int { return s.cmd.Process.Pid }

// run starts the process, and reports whether it became ready before exiting.
func (s *Redis) run() bool {
	s.cmd = exec.Command("redis-server", s.args...)
	must(s.t, s.cmd.Start())
	s.over = make(chan struct{})
	go func() {
		defer close(s.over)
		_ = s.cmd.Wait()
	}()
	for {
		select {
		case <-s.over:
			return false
		case <-time.After(10 * time.Millisecond):
			if s.isReady() {
				return true
			}
		}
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
	return strings.Contains(string(b[:n]), s.args[7])
}

// Kill terminates the server as a crash would.
func (s *Redis) Kill() { s.end(os.Kill) }

// Stop shuts the server down gracefully.
func (s *Redis) Stop() { s.end(os.Interrupt) }

func (s *Redis) end(by os.Signal) {
	if s.cmd != nil {
		_ = s.cmd.Process.Signal(by)
		<-s.over
	}
}

// Again restarts a stopped redis-server, which reloads its data from disk.
func (s *Redis) Again() {
	s.t.Helper()
	if !s.run() {
		s.t.Fatal("redis-server does not start again")
	}
}
