// Package daemon implements what the server binaries share: configuration loading, the ready line
// and graceful shutdown. It is separate from package cli so that operator tools do not depend on
// server code.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/buildinfo"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
)

// Settings is a server's configuration.
type Settings interface {
	Declare(*pflag.FlagSet)
	Check(*config.Keys) error
	Preflight(*config.Keys) error
}

// Preparer is an optional interface for Settings. Its Prepare method runs after validation and
// before startup, and reports whether the server should start.
type Preparer interface {
	Prepare(*cobra.Command) (start bool, err error)
}

// Running holds the functions and channels that control a running server.
type Running struct {
	// Ready returns nil if the server is serving, and otherwise the reason why it is not.
	Ready func() error
	// ReadyLine is printed after the word "ready" once the server is serving.
	ReadyLine string
	// Failed is an optional channel that delivers the server's fatal error.
	Failed <-chan error
	// Stop shuts the server down gracefully, and gives up when ctx ends.
	Stop func(context.Context) error
	// StopTimeout is how long Stop may go on without progress.
	StopTimeout time.Duration
	// Restarts is nil unless the server can restart itself with exec. Before the exec, Yield is
	// called to stop the server without discarding its shared memory. The sockets in Listeners stay
	// open.
	Restarts  *Restarts
	Yield     func()
	Listeners []net.Listener
}

// Server returns the root command of a server binary. The command loads the configuration, starts
// the server, prints "ready", and stops the server on a signal. A second signal exits immediately.
func Server(name, short, example string, s Settings, log *config.Log, start func(*zap.Logger) (*Running, error)) *cobra.Command {
	var file string
	var checkOnly bool
	c := &cobra.Command{
		Use:     name + " --config FILE",
		Short:   short,
		Example: example,
		Version: buildinfo.Get().String(),
		Args:    cobra.NoArgs,
	}
	c.Long = short + `.

Each key of the configuration file is also a flag and an environment variable:
lease_ttl in the file, --lease-ttl, SEQ_LEASE_TTL. A flag overrides the environment,
which overrides the file. SIGTERM stops gracefully; a second one exits at once. SIGHUP is ignored.`
	c.Flags().StringVar(&file, "config", "", "configuration file (YAML)")
	c.Flags().BoolVar(&checkOnly, "check-config", false, "check the settings, certificates and directories, print the effective configuration with secrets masked, and exit")
	keys := config.NewKeys(c.Flags(), s.Declare)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := load(s, keys, file, checkOnly); err != nil {
			return err
		}
		warnings := keys.Warnings(os.Environ())
		if checkOnly {
			for _, w := range warnings {
				fmt.Fprintln(c.ErrOrStderr(), "warning:", w)
			}
			_, err := io.WriteString(c.OutOrStdout(), keys.Effective())
			return err
		}
		OutliveLogReader()
		l, err := log.Logger()
		if err != nil {
			return cli.Usage(err)
		}
		for _, w := range warnings {
			l.Warn(w.Error())
		}
		rpc.SetLogger(l)
		defer func() { _ = l.Sync() }()
		if p, ok := s.(Preparer); ok {
			if start, err := p.Prepare(c); err != nil || !start {
				return err
			}
		}
		err = serve(c, l, start)
		if errors.Is(err, node.ErrRefused) || errors.Is(err, node.ErrNoData) {
			return cli.Usage(err) // exit with status 2, so that systemd does not restart the node
		}
		return err
	}
	return c
}

// load reads and validates the settings. With preflight, it also checks them against this machine.
func load(s Settings, keys *config.Keys, file string, preflight bool) error {
	err := keys.Load(file, os.LookupEnv)
	if err == nil {
		err = s.Check(keys)
	}
	if err == nil && preflight {
		err = s.Preflight(keys)
	}
	if err != nil {
		return cli.Usage(fmt.Errorf("configuration refused: %w", err))
	}
	return nil
}

// OutliveLogReader makes a write to a closed stdout or stderr fail, instead of ending the process.
func OutliveLogReader() { signal.Ignore(syscall.SIGPIPE) }

const readyPoll = 5 * time.Millisecond

// ballastBytes is the size of an unused heap allocation that keeps a small server from collecting
// garbage many times a second. There is no ballast if the user has tuned the garbage collector.
const ballastBytes = 32 << 20

// diskFullRetryInterval is the wait between attempts to start while the disk is full.
const diskFullRetryInterval = time.Second

func serve(c *cobra.Command, log *zap.Logger, start func(*zap.Logger) (*Running, error)) error {
	first, second, release := cli.Signals(c.Context())
	defer release()
	// Ignore SIGHUP. It means that a terminal closed or that an operator expects a configuration
	// reload, and neither should stop the server.
	signal.Ignore(syscall.SIGHUP)
	if os.Getenv("GOGC")+os.Getenv("GOMEMLIMIT") == "" {
		defer runtime.KeepAlive(make([]byte, ballastBytes))
	}
	r, err := startWhenDiskHasSpace(first, log, nil, start)
	if err != nil {
		return fmt.Errorf("not started: %w", err)
	}
	for {
		endReports := reportStatus(first, log, r.Ready)
		restarts, releases, failure := waitForEnd(first, r, func() {
			fmt.Fprintf(c.OutOrStdout(), "ready %s\n", r.ReadyLine)
			notifySystemd(log, "READY=1")
			if os.Getenv(stopVariable) != "" {
				_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
			}
		})
		endReports()
		if restarts {
			return restartInPlace(first, second, log, r, releases)
		}
		if failure != nil {
			log.Error("stopping after a fatal error", zap.Error(failure))
		} else {
			log.Info("stopping")
			notifySystemd(log, "STOPPING=1\nSTATUS=stopping")
		}
		err := stop(second, log, r)
		if !errors.Is(failure, syscall.ENOSPC) || second.Err() != nil {
			return errors.Join(failure, err)
		}
		if r, err = startWhenDiskHasSpace(first, log, failure, start); err != nil {
			return err
		}
	}
}

// startWhenDiskHasSpace starts the server, and retries while the disk is full. A caller that has
// just seen a disk-full error passes it in, which delays the first attempt.
func startWhenDiskHasSpace(ctx context.Context, log *zap.Logger, full error, start func(*zap.Logger) (*Running, error)) (*Running, error) {
	for told := false; ; {
		if full != nil && !told {
			told = true
			log.Warn("the disk is full: this node starts when space is available", zap.Error(full))
			notifySystemd(log, "STATUS=not ready: the disk is full")
		}
		if full != nil && !notify.Pause(ctx, diskFullRetryInterval) {
			return nil, full
		}
		r, err := start(log)
		if !errors.Is(err, syscall.ENOSPC) {
			return r, err
		}
		full = err
	}
}

// stopGrace is the extra time allowed for cleanup after the shutdown timeout has expired.
const stopGrace = 10 * time.Second

// stop gives up once the server has released no section for its StopTimeout.
func stop(second context.Context, log *zap.Logger, r *Running) error {
	ctx, cancel := notify.WithWatchdog(second, r.StopTimeout)
	defer cancel()
	go extendStopTimeout(ctx, log)
	stopped := make(chan error, 1)
	go func() { stopped <- r.Stop(ctx) }()
	expired := ctx.Done()
	var overdue <-chan time.Time
	for {
		select {
		case err := <-stopped:
			if err != nil {
				err = fmt.Errorf("graceful shutdown failed: %w", err)
			}
			return err
		case <-expired:
			expired, overdue = nil, time.After(stopGrace)
		case <-overdue:
			return fmt.Errorf("graceful shutdown failed: timed out after %v without progress: other nodes take over when its lease expires", r.StopTimeout+stopGrace)
		case <-second.Done():
			return fmt.Errorf("stopped at once: %w: other nodes take over when its lease expires", cli.ErrForced)
		}
	}
}

// waitForEnd blocks until ctx ends, a restart is requested, or the server fails. Meanwhile, it runs
// the ready callback once the server is serving.
func waitForEnd(ctx context.Context, r *Running, ready func()) (restarts, releases bool, failure error) {
	t := time.NewTicker(readyPoll)
	defer t.Stop()
	var wishes chan bool
	if r.Restarts != nil {
		wishes = r.Restarts.requests
	}
	for {
		select {
		case <-ctx.Done():
			return false, false, nil
		case err := <-r.Failed:
			return false, false, err
		case releases := <-wishes:
			return true, releases, nil
		case <-t.C:
			if r.Ready() == nil {
				t.Stop()
				ready()
			}
		}
	}
}

// Listen opens a listener for each non-empty address, and closes them all if one fails. After a
// restart in place it reuses the sockets inherited from the previous process.
func Listen(addrs ...string) ([]net.Listener, error) {
	left := inherit()
	defer left.close()
	return node.ListenAll(left.listen, addrs...)
}
