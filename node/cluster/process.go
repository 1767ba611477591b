package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// Process is a node that runs as a child process. Its methods may be called from any goroutine, but
// calls that start or stop the same process must not overlap.
type Process struct {
	// ID is the node's name, Program its binary (storesvr or allocsvr), and Set the name of its
	// Set.
	ID, Program, Set string
	// These are the node's addresses. An address is empty if the node has no such port.
	RPCAddr, RaftAddr, RedisAddr, HTTPAddr string
	// DataDir is the data directory. LogPath is the log file, which is kept across restarts.
	DataDir, LogPath string
	// ArenaPath is the arena file, if the node is an AllocSvr.
	ArenaPath string

	opts       *ProcessOptions
	configPath string
	settings   map[string]string

	mu        sync.Mutex
	execution *execution
}

type execution struct {
	cmd   *exec.Cmd
	ready chan struct{}
	ended chan struct{}
	err   error // result of cmd.Wait; valid after the process has exited
}

const termTimeout = 30 * time.Second

// create runs storesvr create, unless the binary is of a release that has no such command.
func (m *Process) create(ctx context.Context) error {
	if err := m.writeConfig(); err != nil {
		return err
	}
	argv := []string{filepath.Join(m.opts.Bin, m.Program), "create", "--config", m.configPath}
	if m.opts.Wrap != nil {
		argv = m.opts.Wrap(m.ID, argv)
	}
	out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput()
	if err != nil && !strings.Contains(string(out), `unknown command "create"`) {
		return fmt.Errorf("create %s: %w: %s", m.ID, err, out)
	}
	return nil
}

// Start starts the process. It fails if the process is already running.
func (m *Process) Start() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.execution != nil && !notify.Closed(m.execution.ended) {
		return fmt.Errorf("%s is already running", m.ID)
	}
	if err := m.writeConfig(); err != nil {
		return err
	}
	log, err := os.OpenFile(m.LogPath, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	argv := []string{filepath.Join(m.opts.Bin, m.Program), "--config", m.configPath}
	if m.opts.Wrap != nil {
		argv = m.opts.Wrap(m.ID, argv)
	}
	l := &execution{cmd: exec.Command(argv[0], argv[1:]...), ready: make(chan struct{}), ended: make(chan struct{})}
	l.cmd.Stderr = log
	l.cmd.SysProcAttr = ChildAttr()
	out, err := l.cmd.StdoutPipe()
	if err != nil {
		return errors.Join(err, log.Close())
	}
	if err := l.cmd.Start(); err != nil {
		return errors.Join(fmt.Errorf("start %s: %w", m.ID, err), log.Close())
	}
	m.execution = l
	go l.watch(out, log)
	return nil
}

func (l *execution) watch(out io.Reader, log *os.File) {
	defer close(l.ended)
	defer log.Close()
	s := bufio.NewScanner(out)
	ready := false
	for s.Scan() {
		if !ready && strings.HasPrefix(s.Text(), "ready ") {
			ready = true
			close(l.ready)
		}
		fmt.Fprintln(log, s.Text())
	}
	l.err = l.cmd.Wait()
}

func (m *Process) writeConfig() error {
	s := maps.Clone(m.settings)
	if m.opts.Settings != nil {
		maps.Copy(s, m.opts.Settings(m.ID))
	}
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintf(&b, "%s: %s\n", k, s[k])
	}
	if err := os.MkdirAll(filepath.Dir(m.configPath), 0o755); err != nil {
		return err
	}
	return os.WriteFile(m.configPath, []byte(b.String()), 0o644)
}

// Configure changes a key in the configuration file. The change takes effect at the next start.
func (m *Process) Configure(key, value string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.settings[key] = value
	return m.writeConfig()
}

func (m *Process) current() *execution {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.execution
}

// Running reports whether the process exists, even if it is paused.
func (m *Process) Running() bool { return m.PID() != 0 }

// PID returns the process ID, or 0 if the process is not running.
func (m *Process) PID() int {
	l := m.current()
	if l == nil || notify.Closed(l.ended) {
		return 0
	}
	return l.cmd.Process.Pid
}

// WaitReady waits until the process prints that it is ready.
func (m *Process) WaitReady(ctx context.Context) error {
	l := m.current()
	if l == nil {
		return fmt.Errorf("%s was not started", m.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	select {
	case <-l.ready:
		return nil
	case <-l.ended:
		return fmt.Errorf("%s ended before it was ready: %w: %s", m.ID, l.err, m.lastLine())
	case <-ctx.Done():
		return fmt.Errorf("%s is not ready: %w: %s", m.ID, ctx.Err(), m.lastLine())
	}
}

// StartReady starts the process and waits until it is ready.
func (m *Process) StartReady(ctx context.Context) error {
	if err := m.Start(); err != nil {
		return err
	}
	return m.WaitReady(ctx)
}

func (m *Process) lastLine() string {
	b, err := os.ReadFile(m.LogPath)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	return lines[len(lines)-1]
}

func (m *Process) signal(s syscall.Signal) error {
	l := m.current()
	if l == nil || notify.Closed(l.ended) {
		return fmt.Errorf("%s is not running", m.ID)
	}
	return l.cmd.Process.Signal(s)
}

// Kill ends the process with SIGKILL and waits until it is gone.
func (m *Process) Kill() error {
	if err := m.signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-m.current().ended
	return nil
}

// Term sends SIGTERM and waits for the process to exit. It returns an error for a non-zero exit
// status.
func (m *Process) Term(ctx context.Context) error {
	if err := m.signal(syscall.SIGTERM); err != nil {
		return err
	}
	l := m.current()
	select {
	case <-l.ended:
		if l.err != nil {
			return fmt.Errorf("%s: %w: %s", m.ID, l.err, m.lastLine())
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s did not stop: %w", m.ID, ctx.Err())
	}
}

// Pause suspends the process with SIGSTOP, until Resume is called.
func (m *Process) Pause() error  { return m.signal(syscall.SIGSTOP) }
func (m *Process) Resume() error { return m.signal(syscall.SIGCONT) }

// Wait waits for the process to exit on its own, and returns an error for a non-zero exit status.
func (m *Process) Wait(ctx context.Context) error {
	l := m.current()
	if l == nil {
		return fmt.Errorf("%s was not started", m.ID)
	}
	select {
	case <-l.ended:
		return l.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Restart starts the process again, after killing it if it runs, and waits until it is ready.
func (m *Process) Restart(ctx context.Context) error {
	if m.Running() {
		if err := m.Kill(); err != nil {
			return err
		}
	}
	return m.StartReady(ctx)
}

// RemoveArena deletes the arena and data directory of a stopped AllocSvr, to simulate the loss of
// its machine.
func (m *Process) RemoveArena() error {
	if m.Running() {
		return fmt.Errorf("%s runs", m.ID)
	}
	return errors.Join(os.RemoveAll(m.ArenaPath), os.RemoveAll(m.DataDir))
}

// RemoveData deletes the data directory of a stopped store, to simulate the loss of its disk.
func (m *Process) RemoveData() error {
	if m.Running() {
		return fmt.Errorf("%s runs", m.ID)
	}
	return os.RemoveAll(m.DataDir)
}

func (m *Process) end() {
	if !m.Running() {
		return
	}
	_ = m.Resume()
	ctx, cancel := context.WithTimeout(context.Background(), termTimeout)
	defer cancel()
	if m.Term(ctx) != nil && m.Running() {
		_ = m.Kill()
	}
}
