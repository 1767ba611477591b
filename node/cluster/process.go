package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
)

// Process is a node that runs as a child process. Its ID is the node's first name.
type Process struct {
	child.Process
	// Program is the node's binary (storesvr or allocsvr), and Set the name of its Set.
	Program, Set string
	// These are the node's addresses. An address is empty if the node has no such port.
	RPCAddr, RaftAddr, RedisAddr, HTTPAddr string
	// DataDir is the data directory.
	DataDir string
	// ArenaPath is the arena file, if the node is an AllocSvr.
	ArenaPath string

	opts       *ProcessOptions
	configPath string
	settings   map[string]string
	// replacements counts the calls of Replace.
	replacements int
}

const termTimeout = 30 * time.Second

// command writes the configuration file, and returns the node's command line with the given subcommand.
func (m *Process) command(ctx context.Context, subcommand ...string) (*exec.Cmd, error) {
	argv := slices.Concat([]string{filepath.Join(m.opts.Bin, m.Program)}, subcommand, []string{"--config", m.configPath})
	if m.opts.Wrap != nil {
		argv = m.opts.Wrap(m.ID, argv)
	}
	return exec.CommandContext(ctx, argv[0], argv[1:]...), m.writeConfig()
}

// create runs storesvr create, unless the binary is of a release that has no such command.
func (m *Process) create(ctx context.Context) error {
	cmd, err := m.command(ctx, "create")
	if err != nil {
		return err
	}
	if err := child.Run(cmd); err != nil && !strings.Contains(err.Error(), `unknown command "create"`) {
		return err
	}
	return nil
}

// Start starts the process. It fails if the process is already running.
func (m *Process) Start() error {
	cmd, err := m.command(context.Background())
	if err != nil {
		return err
	}
	return m.Process.Start(cmd)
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

// Configure changes a key in the configuration file. The change takes effect at the next start, also one in place.
func (m *Process) Configure(key, value string) error {
	m.settings[key] = value
	return m.writeConfig()
}

// StartReady starts the process and waits until it is ready.
func (m *Process) StartReady(ctx context.Context) error {
	if err := m.Start(); err != nil {
		return err
	}
	return m.WaitReady(ctx)
}

// Term sends SIGTERM and waits for the process to exit. It returns an error for a non-zero exit
// status.
func (m *Process) Term(ctx context.Context) error { return m.Stop(ctx, syscall.SIGTERM) }

// Pause suspends the process with SIGSTOP, until Resume is called.
func (m *Process) Pause() error  { return m.Signal(syscall.SIGSTOP) }
func (m *Process) Resume() error { return m.Signal(syscall.SIGCONT) }

// Restart starts the process again, after killing it if it runs, and waits until it is ready.
func (m *Process) Restart(ctx context.Context) error {
	_ = m.Kill()
	return m.StartReady(ctx)
}

// RemoveData deletes the data directory and any arena of a stopped node, to simulate the loss of its machine.
func (m *Process) RemoveData() error {
	if m.Running() {
		return fmt.Errorf("%s runs", m.ID)
	}
	return errors.Join(os.RemoveAll(m.ArenaPath), os.RemoveAll(m.DataDir))
}

// testPool is the common name of the pool that replaced AllocSvrs join. Nothing resolves it.
const testPool = "pool.test"

// Replace makes a stopped AllocSvr a new member of a pool, with no data and a new name. It keeps its ID and its addresses.
func (m *Process) Replace() error {
	if err := m.RemoveData(); err != nil {
		return err
	}
	m.replacements++
	m.settings["node"] = terms.MemberName(fmt.Sprintf("%s-%d", m.ID, m.replacements), testPool)
	m.settings["pool"] = testPool
	m.settings["pool_host"], _, _ = net.SplitHostPort(m.RPCAddr)
	return nil
}

// NodeName returns the name under which the cluster knows the node.
func (m *Process) NodeName() string { return m.settings["node"] }

func (m *Process) end() {
	_ = m.Resume()
	ctx, cancel := context.WithTimeout(context.Background(), termTimeout)
	defer cancel()
	if m.Term(ctx) != nil {
		_ = m.Kill()
	}
}
