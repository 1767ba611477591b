package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A server restarts in place: it has the program that is on the disk now say whether it
// can go on, ends its ports in order, and becomes that program (exec). Process id, output
// and supervisor stay, and so do the listening sockets, at which callers wait meanwhile.

const (
	checkFlag = "check-restart"
	// versionFlag is unknown to releases that support only cluster version 1, so they fail the check too.
	versionFlag = "check-cluster-version"
	// exitEmpty: the program can start, but not go on from what the running one has in memory.
	exitEmpty = 3
	// checkPatience is for a machine that has much to do.
	checkPatience = 15 * time.Second
	// socketsVariable has the sockets for the next process, as FD=ADDRESS.
	socketsVariable = "SEQSVR_SOCKETS"
	// stopVariable: the wish to stop came when there was nothing to stop any more.
	stopVariable = "SEQSVR_STOP"
	// self is the program that runs, whatever has become of its file.
	self = "/proc/self/exe"
)

// Restartable adds to a server's command what the running one asks the next of. heritage
// names what a process with this configuration goes on from; an error: it would not start.
func Restartable(c *cobra.Command, heritage func() (string, error)) *cobra.Command {
	running := c.Flags().String(checkFlag, "", "like --check-config, but exit with status 3 if this binary cannot resume the given arena format")
	version := c.Flags().Uint32(versionFlag, 1, "fail if this binary does not support the given cluster version")
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if *version > state.MaxVersion {
			return errTooOld(*version)
		}
		if *running == "" {
			return run(c, args)
		}
		if err := c.Flags().Set("check-config", "true"); err != nil {
			return err
		}
		if err := run(c, args); err != nil {
			return err
		}
		own, err := heritage()
		if err == nil && own != *running {
			err = cli.Silent(exitEmpty)
		}
		return err
	}
	return c
}

func errTooOld(version uint32) error {
	return fmt.Errorf("this binary is too old for cluster version %d: install a newer one", version)
}

// Restarts has a server go on as a new process.
type Restarts struct {
	heritage string
	// wishes has room for one. True: what is held is handed back before.
	wishes      chan bool
	mustRelease atomic.Pointer[func() bool]
	version     atomic.Pointer[func() uint32]
}

// NewRestarts is for a server that has heritage in memory: see Restartable.
func NewRestarts(heritage string) *Restarts {
	return &Restarts{heritage: heritage, wishes: make(chan bool, 1)}
}

// ReleaseIf makes a restart release all keys first whenever condition holds.
func (r *Restarts) ReleaseIf(condition func() bool) { r.mustRelease.Store(&condition) }

// RequireVersion makes Ask refuse a binary that does not support the current cluster version.
func (r *Restarts) RequireVersion(current func() uint32) { r.version.Store(&current) }

// Ask has the next program checked, and if it is fit, this process followed by it soon after.
func (r *Restarts) Ask(ctx context.Context) (handsBack bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkPatience)
	defer cancel()
	path, err := nextProgram()
	if err != nil {
		return false, err
	}
	var said bytes.Buffer
	c := exec.CommandContext(ctx, path, append(slices.Clone(os.Args[1:]), "--"+checkFlag+"="+r.heritage)...)
	var version uint32
	if current := r.version.Load(); current != nil {
		version = (*current)()
	}
	if version > 1 {
		c.Args = append(c.Args, fmt.Sprintf("--%s=%d", versionFlag, version))
	}
	c.Stderr, c.WaitDelay = &said, time.Second
	if err = c.Run(); err != nil {
		if strings.Contains(said.String(), "unknown flag: --"+versionFlag) {
			return false, fmt.Errorf("%s: %w", path, errTooOld(version))
		}
		var exit *exec.ExitError
		if handsBack = errors.As(err, &exit) && exit.ExitCode() == exitEmpty; !handsBack {
			return false, fmt.Errorf("%s: %w: %s", path, err, strings.Join(strings.Fields(said.String()), " "))
		}
	}
	if condition := r.mustRelease.Load(); condition != nil && (*condition)() {
		handsBack = true
	}
	select {
	case r.wishes <- handsBack:
	default: // another one has asked
	}
	return handsBack, nil
}

// nextProgram is what a supervisor would start now. It goes by the name that this process was
// started with: where that is a link, it may lead elsewhere by now.
func nextProgram() (string, error) { return exec.LookPath(os.Args[0]) }

// succeed gives up what this process has, and becomes the next one. It returns only if it does not.
func succeed(first, second context.Context, log *zap.Logger, r *Running, handsBack bool, timeout time.Duration) error {
	log.Info("restarting in place", zap.Bool("hands_back", handsBack))
	env := handOver(r.Listeners, log)
	next, err := nextProgram()
	if !handsBack {
		r.Yield()
	} else if failure := stop(second, r, timeout); failure != nil {
		// Only the old program can read what is left in memory.
		next, err = self, failure
	}
	if second.Err() != nil || handsBack && err == nil && first.Err() != nil {
		return err
	}
	if first.Err() != nil {
		env = append(env, stopVariable+"=1")
	}
	if err == nil {
		err = syscall.Exec(next, os.Args, env)
	}
	// It was fit a moment ago.
	log.Error("the new binary cannot take over: the old one keeps running", zap.Error(err))
	return errors.Join(err, syscall.Exec(self, os.Args, env))
}

// listener can be handed to the next process, which knows it by the address that was asked for.
type listener struct {
	*net.TCPListener
	asked string
}

// handOver lets the next process have the sockets, and answers its environment.
func handOver(lns []net.Listener, log *zap.Logger) []string {
	var passed []string
	for _, ln := range lns {
		l, ok := ln.(*listener)
		if !ok {
			continue
		}
		fd, err := l.duplicate()
		if err != nil {
			log.Warn("the next process will reopen this port", zap.String("addr", l.asked), zap.Error(err))
			continue
		}
		passed = append(passed, strconv.Itoa(fd)+"="+l.asked)
	}
	return append(os.Environ(), socketsVariable+"="+strings.Join(passed, " "))
}

// duplicate is the socket again, and is not closed by exec.
func (l *listener) duplicate() (fd int, err error) {
	raw, err := l.SyscallConn()
	if err != nil {
		return 0, err
	}
	cerr := raw.Control(func(have uintptr) { fd, err = unix.FcntlInt(have, unix.F_DUPFD, 0) })
	return fd, errors.Join(cerr, err)
}

// inherited are the sockets that the process before this one has left, by the address asked for.
type inherited map[string][]*os.File

func inherit() inherited {
	in := inherited{}
	for _, s := range strings.Fields(os.Getenv(socketsVariable)) {
		no, asked, _ := strings.Cut(s, "=")
		if fd, err := strconv.Atoi(no); err == nil {
			in[asked] = append(in[asked], os.NewFile(uintptr(fd), asked))
		}
	}
	_ = os.Unsetenv(socketsVariable) // its own successor gets others
	return in
}

// listen takes the inherited socket for an address, or opens one.
func (in inherited) listen(addr string) (net.Listener, error) {
	var ln net.Listener
	var err error
	if left := in[addr]; len(left) > 0 {
		ln, err = net.FileListener(left[0])
		left[0].Close() // ln has a duplicate
		in[addr] = left[1:]
	} else {
		ln, err = net.Listen("tcp", addr)
	}
	if err != nil {
		return nil, err
	}
	t, ok := ln.(*net.TCPListener)
	if !ok {
		return ln, nil
	}
	return &listener{t, addr}, nil
}

// close drops those that the configuration does not speak of any more.
func (in inherited) close() {
	for _, left := range in {
		for _, f := range left {
			f.Close()
		}
	}
}
