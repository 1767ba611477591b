// Package child runs the servers that tests, fault runs and benchmarks start as processes. It keeps their
// output, and ends each together with its own children. On Linux they also die with this process.
package child

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// Run runs a command to its end. An error has the command's output.
func Run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", cmd.Args, err, strings.TrimSpace(string(out)))
	}
	return nil
}

// Process is a server that can be started again after it has ended. Its methods may be called from any
// goroutine, but calls that start or stop it must not overlap.
type Process struct {
	// ID names the process in errors.
	ID string
	// LogPath is the file for its standard error, which is kept across restarts. The standard output of the
	// latest start is in a file beside it, unless the command has a writer for that.
	LogPath string
	// Launch, if set, replaces exec.Cmd.Start, for example to start the command on another thread.
	Launch func(*exec.Cmd) error

	latest atomic.Pointer[execution]
}

type execution struct {
	cmd   *exec.Cmd
	ended chan struct{}
	err   error // the result of cmd.Wait; valid after ended is closed
}

// Start starts a command, with [Attr] unless it has attributes. It fails if the process is already running.
func (p *Process) Start(cmd *exec.Cmd) error {
	if p.Running() {
		return fmt.Errorf("%s is already running", p.ID)
	}
	log, err := os.OpenFile(p.LogPath, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	out, err := os.Create(p.stdoutPath())
	if err != nil {
		return err
	}
	defer out.Close()
	if cmd.Stderr = log; cmd.Stdout == nil {
		cmd.Stdout = out
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = Attr(0)
	}
	launch := p.Launch
	if launch == nil {
		launch = (*exec.Cmd).Start
	}
	e, started := &execution{cmd: cmd, ended: make(chan struct{})}, make(chan error)
	go func() {
		// The child dies with the thread that started it, so no other goroutine may take that thread and end it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(e.ended)
		e.err = launch(cmd)
		if started <- e.err; e.err == nil {
			e.err = cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("start %s: %w", p.ID, err)
	}
	p.latest.Store(e)
	return nil
}

// Cmd returns the command of the latest start.
func (p *Process) Cmd() *exec.Cmd { return p.latest.Load().cmd }

// Running reports whether the process exists, even if it is paused.
func (p *Process) Running() bool { return p.PID() != 0 }

// PID returns the process ID, or 0 if the process is not running.
func (p *Process) PID() int {
	e := p.latest.Load()
	if e == nil || notify.Closed(e.ended) {
		return 0
	}
	return e.cmd.Process.Pid
}

// Signal sends a signal to the process, but not to its children.
func (p *Process) Signal(s os.Signal) error {
	if !p.Running() {
		return fmt.Errorf("%s is not running", p.ID)
	}
	return p.Cmd().Process.Signal(s)
}

// Kill ends the process and its children with SIGKILL, and waits until it is gone. It fails only if the
// process was not running.
func (p *Process) Kill() error {
	if !p.Running() {
		return fmt.Errorf("%s is not running", p.ID)
	}
	_ = killGroup(p.Cmd().Process) // The process may have just exited.
	<-p.latest.Load().ended
	return nil
}

// Stop sends a signal, and then does what Wait does.
func (p *Process) Stop(ctx context.Context, s os.Signal) error {
	if err := p.Signal(s); err != nil {
		return err
	}
	return p.Wait(ctx)
}

// Wait waits until the process has exited. For a status other than 0, the error wraps an exec.ExitError.
func (p *Process) Wait(ctx context.Context) error {
	e := p.latest.Load()
	if e == nil {
		return fmt.Errorf("%s was not started", p.ID)
	}
	select {
	case <-e.ended:
		if e.err != nil {
			return fmt.Errorf("%s: %w: %s", p.ID, e.err, p.LastLine())
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s did not stop: %w", p.ID, ctx.Err())
	}
}

// ReadyTimeout is how long a node may take to start.
const ReadyTimeout = time.Minute

// WaitReady waits until the standard output begins with "ready ", as that of a node does once it serves.
func (p *Process) WaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, ReadyTimeout)
	defer cancel()
	for {
		running := p.Running() // Ask first, because the process may print the line and then end.
		switch {
		case strings.HasPrefix(p.Stdout(), "ready "):
			return nil
		case !running:
			return errors.Join(fmt.Errorf("%s ended before it was ready", p.ID), p.Wait(ctx))
		case !notify.Pause(ctx, 5*time.Millisecond):
			return fmt.Errorf("%s is not ready: %w: %s", p.ID, ctx.Err(), p.LastLine())
		}
	}
}

// Log returns the standard error of all starts.
func (p *Process) Log() string { return read(p.LogPath) }

// Stdout returns the standard output of the latest start.
func (p *Process) Stdout() string { return read(p.stdoutPath()) }

func (p *Process) stdoutPath() string { return p.LogPath + ".stdout" }

// read returns a file's text, or the reason why there is none.
func read(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Tail returns the last n bytes of the output.
func (p *Process) Tail(n int) string {
	text := strings.TrimSpace(p.Stdout() + p.Log())
	return text[max(0, len(text)-n):]
}

// LastLine returns the last line of the log, which is where a node says why it has ended.
func (p *Process) LastLine() string {
	text := strings.TrimSpace(p.Log())
	return text[strings.LastIndex(text, "\n")+1:]
}
