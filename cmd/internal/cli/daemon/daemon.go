// Package daemon has what the programs of servers do alike: configuration, the ready
// line, and an orderly stop. It is apart from package cli so that tools for operators
// need nothing of a server to be built.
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
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/node/config"
)

// Settings is a server's configuration.
type Settings interface {
	Declare(*pflag.FlagSet)
	Check(*config.Keys) error
	Preflight(*config.Keys) error
}

// Preparer is Settings with work to do after they were checked. It says whether the server is to start.
type Preparer interface {
	Prepare(*cobra.Command) (start bool, err error)
}

// Running is a started server.
type Running struct {
	// Ready is nil when the server serves, else why not.
	Ready func() error
	// ReadyLine is printed once it does, after the word "ready".
	ReadyLine string
	// Failed delivers why the server cannot go on; nil: never.
	Failed <-chan error
	// Stop gives up in order what the server holds, until ctx ends.
	Stop func(context.Context) error
	// Restarts has it go on as a new process, which gets the Listeners; nil: never. Yield ends
	// this one's part, and leaves what it holds in memory.
	Restarts  *Restarts
	Yield     func()
	Listeners []net.Listener
}

// Server makes the command of a server program: read the configuration, start,
// say ready, wait for a signal, stop. The second signal ends it at once.
// stopTimeout is read when the server stops.
func Server(name, short, example string, s Settings, log *config.Log, stopTimeout *time.Duration, start func(*zap.Logger) (*Running, error)) *cobra.Command {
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
		err := keys.Load(file, os.LookupEnv)
		if err == nil {
			err = s.Check(keys)
		}
		if err == nil && checkOnly {
			err = s.Preflight(keys)
		}
		if err != nil {
			return cli.Usage(fmt.Errorf("configuration refused: %w", err))
		}
		warnings := keys.Warnings(os.Environ())
		if checkOnly {
			for _, w := range warnings {
				fmt.Fprintln(c.ErrOrStderr(), "warning:", w)
			}
			_, err := io.WriteString(c.OutOrStdout(), keys.Effective())
			return err
		}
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
		return serve(c, l, stopTimeout, start)
	}
	return c
}

// readyPoll is how often readiness, which nobody announces, is looked at.
const readyPoll = 5 * time.Millisecond

// ballastBytes is allocated but never touched, so that a server with a small heap does not
// collect garbage many times a second. It is omitted if the collector is configured.
const ballastBytes = 32 << 20

// fullPause is between two tries to start again when the disk was full.
const fullPause = time.Second

func serve(c *cobra.Command, log *zap.Logger, stopTimeout *time.Duration, start func(*zap.Logger) (*Running, error)) error {
	first, second, release := cli.Signals(c.Context())
	defer release()
	// It is no wish to stop: a terminal has closed, or somebody hopes for a new configuration.
	signal.Ignore(syscall.SIGHUP)
	if os.Getenv("GOGC")+os.Getenv("GOMEMLIMIT") == "" {
		defer runtime.KeepAlive(make([]byte, ballastBytes))
	}
	r, err := startWhenThereIsRoom(first, log, nil, start)
	if err != nil {
		return fmt.Errorf("not started: %w", err)
	}
	for {
		restarts, handsBack, failure := waitForEnd(first, r, func() {
			fmt.Fprintf(c.OutOrStdout(), "ready %s\n", r.ReadyLine)
			notifySystemd(log, "READY=1")
			if os.Getenv(stopVariable) != "" {
				_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
			}
		})
		if restarts {
			return succeed(first, second, log, r, handsBack, *stopTimeout)
		}
		if failure != nil {
			log.Error("stopping after a fatal error", zap.Error(failure))
		} else {
			log.Info("stopping")
			notifySystemd(log, "STOPPING=1")
		}
		err := stop(second, r, *stopTimeout)
		if !errors.Is(failure, syscall.ENOSPC) || second.Err() != nil {
			return errors.Join(failure, err)
		}
		if r, err = startWhenThereIsRoom(first, log, failure, start); err != nil {
			return err
		}
	}
}

// startWhenThereIsRoom waits while the disk is full, as it is if full is an error: those of
// all stores of a Set may be at once, and nobody should have to start them again.
func startWhenThereIsRoom(ctx context.Context, log *zap.Logger, full error, start func(*zap.Logger) (*Running, error)) (*Running, error) {
	for told := false; ; {
		if full != nil && !told {
			told = true
			log.Warn("the disk is full: this node starts when space is available", zap.Error(full))
		}
		if full != nil && !notify.Pause(ctx, fullPause) {
			return nil, full
		}
		r, err := start(log)
		if !errors.Is(err, syscall.ENOSPC) {
			return r, err
		}
		full = err
	}
}

// stopGrace is for what a stop still does after its time is up.
const stopGrace = 10 * time.Second

func stop(second context.Context, r *Running, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(second, timeout)
	defer cancel()
	overdue := time.NewTimer(timeout + stopGrace)
	defer overdue.Stop()
	stopped := make(chan error, 1)
	go func() { stopped <- r.Stop(ctx) }()
	select {
	case err := <-stopped:
		if err != nil {
			err = fmt.Errorf("graceful shutdown failed: %w", err)
		}
		return err
	case <-overdue.C:
		return fmt.Errorf("graceful shutdown failed: timed out after %v: other nodes take over when its lease expires", timeout+stopGrace)
	case <-second.Done():
		return fmt.Errorf("stopped at once: %w: other nodes take over when its lease expires", cli.ErrForced)
	}
}

// waitForEnd says ready once, and returns when told to stop, when another process is to
// follow, or when the server failed.
func waitForEnd(ctx context.Context, r *Running, ready func()) (restarts, handsBack bool, failure error) {
	t := time.NewTicker(readyPoll)
	defer t.Stop()
	var wishes chan bool
	if r.Restarts != nil {
		wishes = r.Restarts.wishes
	}
	for {
		select {
		case <-ctx.Done():
			return false, false, nil
		case err := <-r.Failed:
			return false, false, err
		case handsBack := <-wishes:
			return true, handsBack, nil
		case <-t.C:
			if r.Ready() == nil {
				t.Stop()
				ready()
			}
		}
	}
}

// Listen opens the addresses that are not empty, all or none. It goes on with the sockets
// that a process before this one has left.
func Listen(addrs ...string) ([]net.Listener, error) {
	left := inherit()
	defer left.close()
	lns := make([]net.Listener, len(addrs))
	for i, a := range addrs {
		if a == "" {
			continue
		}
		ln, err := left.listen(a)
		if err != nil {
			for _, open := range lns {
				if open != nil {
					open.Close()
				}
			}
			return nil, fmt.Errorf("%w: is another process on this port?", err)
		}
		lns[i] = ln
	}
	return lns, nil
}

// Advertised is the address to give others: addr, with the real port of ln
// where port 0 asked for any; "" without a listener.
func Advertised(ln net.Listener, addr string) string {
	if ln == nil {
		return ""
	}
	if host, port, err := net.SplitHostPort(addr); err == nil && port == "0" {
		_, port, _ = net.SplitHostPort(ln.Addr().String())
		return net.JoinHostPort(host, port)
	}
	return addr
}
