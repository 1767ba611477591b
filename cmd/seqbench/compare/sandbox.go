package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
)

const (
	loopback     = "127.0.0.1"
	replicas     = 3
	portCount    = 40
	awaitTimeout = 30 * time.Second
	awaitEvery   = 50 * time.Millisecond
)

// sandbox owns the processes, clients, directories and loopback ports of one system for one round.
type sandbox struct {
	*options
	dir, shm  string
	firstPort int
	processes []*process
	closers   []func()
	// usersFilled is set once the uids of the users workloads exist.
	usersFilled bool
	// user runs the commands; nil means the current user.
	user *syscall.Credential
}

type process struct {
	child.Process
	// killed is set if the benchmark has ended the process.
	killed bool
}

func newSandbox(o *options) (*sandbox, error) {
	b := &sandbox{options: o}
	if err := b.findPorts(); err != nil {
		return nil, err
	}
	data, err := filepath.Abs(o.data)
	if err == nil {
		b.dir, err = os.MkdirTemp(data, "bench-compare-")
	}
	if err != nil {
		return nil, fmt.Errorf("--data: %w", err)
	}
	if b.shm, err = os.MkdirTemp("/dev/shm", "bench-compare-"); err != nil {
		return nil, errors.Join(err, b.close())
	}
	return b, nil
}

// findPorts looks for a block of free ports below the ephemeral range.
func (b *sandbox) findPorts() (err error) {
	for range 20 {
		b.firstPort = 12000 + rand.IntN(7000)
		for i := range portCount {
			var l net.Listener
			if l, err = net.Listen("tcp", b.addr(i)); err != nil {
				break
			}
			l.Close()
		}
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("no free ports: %w", err)
}

func (b *sandbox) port(i int) string { return strconv.Itoa(b.firstPort + i) }
func (b *sandbox) addr(i int) string { return net.JoinHostPort(loopback, b.port(i)) }
func (b *sandbox) onClose(f func())  { b.closers = append(b.closers, f) }

func (b *sandbox) file(names ...string) string {
	return filepath.Join(b.dir, filepath.Join(names...))
}

func nodeName(i int) string { return "n" + strconv.Itoa(i) }

func eachNode(f func(i int) string) (list []string) {
	for i := range replicas {
		list = append(list, f(i))
	}
	return list
}

// command builds a command with a minimal environment, because inherited SEQ_, ETCD_ and GO
// variables would change the settings.
func (b *sandbox) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(b.path(program), args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + b.dir}
	cmd.SysProcAttr = child.Attr(0)
	if b.user != nil {
		cmd.SysProcAttr.Credential, cmd.Dir = b.user, b.dir
	}
	return cmd
}

func (b *sandbox) output(program string, args ...string) ([]byte, error) {
	out, err := b.command(program, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w: %s", program, err, exit.Stderr)
	}
	return out, err
}

func (b *sandbox) spawn(name, program string, args ...string) error {
	if err := os.MkdirAll(b.file(name), 0o700); err != nil {
		return err
	}
	p := &process{ID: name, LogPath: b.file(name + ".log"), Launch: b.start}
	if err := p.Start(b.command(program, args...)); err != nil {
		return err
	}
	b.processes = append(b.processes, p)
	return nil
}

func (b *sandbox) process(name string) (*process, error) {
	for _, p := range b.processes {
		if p.ID == name {
			return p, nil
		}
	}
	return nil, fmt.Errorf("no server is named %q", name)
}

// kill ends the process and its children, such as a Redis AOF rewrite.
func (p *process) kill() {
	_ = p.Kill()
	p.killed = true
}

func (b *sandbox) checkAlive() error {
	for _, p := range b.processes {
		if !p.killed && !p.Running() {
			return fmt.Errorf("%s ended with %v: %s", p.ID, p.Cmd().ProcessState, p.Tail(600))
		}
	}
	return nil
}

func (b *sandbox) await(ctx context.Context, what string, check func() error) error {
	return b.awaitWithin(ctx, awaitTimeout, what, check)
}

func (b *sandbox) awaitWithin(ctx context.Context, timeout time.Duration, what string, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if err := b.checkAlive(); err != nil {
			return err
		}
		err := check()
		if err == nil {
			return nil
		}
		if !notify.Pause(ctx, awaitEvery) {
			return fmt.Errorf("gave up waiting for %s: %w", what, err)
		}
	}
}

func (b *sandbox) closeClients() {
	for _, f := range slices.Backward(b.closers) {
		f()
	}
}

func (b *sandbox) close() error {
	b.closeClients()
	for _, p := range b.processes {
		p.kill()
	}
	return errors.Join(os.RemoveAll(b.dir), os.RemoveAll(b.shm))
}
