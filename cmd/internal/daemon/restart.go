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

// A server restarts in place by calling exec on the installed binary, after checking that the
// binary can start. The process keeps its ID, output and listening sockets, so new connections
// queue during the restart.

const (
	checkFlag = "check-restart"
	// versionFlag asks a binary whether it supports a given cluster version.
	versionFlag = "check-cluster-version"
	// exitIncompatible is the exit code with which a new binary reports that it cannot use the
	// running server's shared memory.
	exitIncompatible = 3
	// checkTimeout bounds the check of the new binary. It allows for a heavily loaded machine.
	checkTimeout = 15 * time.Second
	// socketsVariable passes the listening sockets to the next process, as FD=ADDRESS pairs.
	socketsVariable = "SEQSVR_SOCKETS"
	// stopVariable tells the next process to stop, because a stop signal arrived during the
	// restart.
	stopVariable = "SEQSVR_STOP"
	// self is the path of the running binary, valid even if its file was replaced or deleted.
	self = "/proc/self/exe"
)

// Restartable adds the flags that a running server uses to test a new binary before an upgrade. The
// callback returns the ID of this binary's shared-memory format, or an error if this binary would
// fail to start.
func Restartable(c *cobra.Command, heritage func() (string, error)) *cobra.Command {
	running := c.Flags().String(checkFlag, "", "like --check-config, but exit with status 3 if this binary cannot resume the given arena format")
	version := c.Flags().Uint32(versionFlag, state.MinVersion, "fail if this binary does not support the given cluster version")
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if *version > state.MaxVersion {
			return fmt.Errorf("this binary is too old for cluster version %d: install a newer one", *version)
		}
		if err := state.CheckMinVersion("of this node", *version); err != nil {
			return err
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
			err = cli.Silent(exitIncompatible)
		}
		return err
	}
	return c
}

// Restarts validates and queues requests to restart a server in place.
type Restarts struct {
	compatibilityID string
	// requests holds at most one pending restart. The value is true if the server must stop
	// gracefully first, instead of leaving its counters in shared memory.
	requests    chan bool
	mustRelease atomic.Pointer[func() bool]
	version     atomic.Pointer[func() uint32]
}

// NewRestarts returns the restart queue of a server. The argument identifies the format of the
// server's shared memory; see [Restartable].
func NewRestarts(heritage string) *Restarts {
	return &Restarts{compatibilityID: heritage, requests: make(chan bool, 1)}
}

// ReleaseIf sets a condition that is evaluated before each restart. If it is true, the server first
// gives the sequence numbers that it reserved but did not issue back to the stores.
func (r *Restarts) ReleaseIf(condition func() bool) { r.mustRelease.Store(&condition) }

// RequireVersion makes [Restarts.Ask] refuse a binary that does not support the current cluster
// version.
func (r *Restarts) RequireVersion(current func() uint32) { r.version.Store(&current) }

// Ask requests a restart in place, after checking that the installed binary can take over. The
// result is true if the server will release its unused numbers to the stores before restarting.
func (r *Restarts) Ask(ctx context.Context) (releases bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	path, err := nextBinary()
	if err != nil {
		return false, err
	}
	var said bytes.Buffer
	c := exec.CommandContext(ctx, path, append(slices.Clone(os.Args[1:]), "--"+checkFlag+"="+r.compatibilityID)...)
	var version uint32
	if current := r.version.Load(); current != nil {
		version = (*current)()
	}
	if version >= state.MinVersion { // A server that has no session yet does not know the version.
		c.Args = append(c.Args, fmt.Sprintf("--%s=%d", versionFlag, version))
	}
	c.Stderr, c.WaitDelay = &said, time.Second
	if err = c.Run(); err != nil {
		var exit *exec.ExitError
		if releases = errors.As(err, &exit) && exit.ExitCode() == exitIncompatible; !releases {
			return false, fmt.Errorf("%s: %w: %s", path, err, strings.Join(strings.Fields(said.String()), " "))
		}
	}
	if condition := r.mustRelease.Load(); condition != nil && (*condition)() {
		releases = true
	}
	select {
	case r.requests <- releases:
	default: // a restart is already pending
	}
	return releases, nil
}

// nextBinary looks up os.Args[0] again, as a supervisor would. After an upgrade, a symbolic link
// may point to a different binary.
func nextBinary() (string, error) { return exec.LookPath(os.Args[0]) }

// restartInPlace stops the server and execs the next binary. It returns only if the restart fails
// or is abandoned.
func restartInPlace(first, second context.Context, log *zap.Logger, r *Running, releases bool) error {
	log.Info("restarting in place", zap.Bool("hands_back", releases))
	env := handOver(r.Listeners, log)
	next, err := nextBinary()
	if !releases {
		r.Yield()
	} else if failure := stop(second, log, r); failure != nil {
		// The failed stop may have left counters in shared memory. The new binary may be unable to
		// read them, so restart with the old binary.
		next, err = self, failure
	}
	if second.Err() != nil || releases && err == nil && first.Err() != nil {
		return err
	}
	if first.Err() != nil {
		env = append(env, stopVariable+"=1")
	}
	if err == nil {
		err = syscall.Exec(next, os.Args, env)
	}
	// The new binary passed its check but could not be started, so exec the old binary again.
	log.Error("the new binary cannot take over: the old one keeps running", zap.Error(err))
	return errors.Join(err, syscall.Exec(self, os.Args, env))
}

// listener is a socket that can be passed to the next process, which identifies the socket by its
// configured address.
type listener struct {
	*net.TCPListener
	configuredAddr string
}

func handOver(lns []net.Listener, log *zap.Logger) []string {
	var passed []string
	for _, ln := range lns {
		l, ok := ln.(*listener)
		if !ok {
			continue
		}
		fd, err := l.duplicate()
		if err != nil {
			log.Warn("the next process will reopen this port", zap.String("addr", l.configuredAddr), zap.Error(err))
			continue
		}
		passed = append(passed, strconv.Itoa(fd)+"="+l.configuredAddr)
	}
	return append(os.Environ(), socketsVariable+"="+strings.Join(passed, " "))
}

// duplicate returns a copy of the socket's descriptor that stays open across exec.
func (l *listener) duplicate() (fd int, err error) {
	raw, err := l.SyscallConn()
	if err != nil {
		return 0, err
	}
	cerr := raw.Control(func(have uintptr) { fd, err = unix.FcntlInt(have, unix.F_DUPFD, 0) })
	return fd, errors.Join(cerr, err)
}

// inherited holds the sockets passed by the previous process, keyed by configured address.
type inherited map[string][]*os.File

func inherit() inherited {
	in := inherited{}
	for s := range strings.FieldsSeq(os.Getenv(socketsVariable)) {
		no, asked, _ := strings.Cut(s, "=")
		if fd, err := strconv.Atoi(no); err == nil {
			in[asked] = append(in[asked], os.NewFile(uintptr(fd), asked))
		}
	}
	_ = os.Unsetenv(socketsVariable)
	return in
}

func (in inherited) listen(addr string) (net.Listener, error) {
	var ln net.Listener
	var err error
	if left := in[addr]; len(left) > 0 {
		ln, err = net.FileListener(left[0])
		left[0].Close()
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

// close closes the inherited sockets that the configuration no longer lists.
func (in inherited) close() {
	for _, left := range in {
		for _, f := range left {
			f.Close()
		}
	}
}
