package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/daemon"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/storesvr/disk"
)

type devFlags struct {
	data, listen, redis, http string
	stores, allocs, sets      int
	leaseTTL                  time.Duration
	raftTimeout               time.Duration
	steps                     config.Steps
	logLevel                  string
	insecure                  bool
	redisDatabases, spaces    []string
	spacesGiven, chat         bool
}

const (
	startTimeout = 30 * time.Second
	stopTimeout  = 20 * time.Second
	// devRaftTimeout is long enough to avoid spurious elections on a busy laptop, and short enough
	// for a fast start.
	devRaftTimeout = 400 * time.Millisecond
	// devRequestIDs keeps retries in exact spaces safe for 20 minutes at 2,000 calls a second, which is more
	// than the least budget of a store allows. The memory is taken only as IDs arrive.
	devRequestIDs = 2_400_000
)

func devCommand() *cobra.Command {
	var f devFlags
	c := &cobra.Command{
		Use:   "dev",
		Short: "Run a real cluster in this process, on loopback",
		Long: `Run a real cluster in this process: StoreSvrs on Raft with real files, AllocSvrs,
and real TCP between them on loopback. For development, demonstrations and tests.

It has the ordinary space uid and the exact space conv; --chat adds the exact space chat.
Without --data the state is in a temporary directory that is removed at exit.
A line "ready listen=… redis=… http=…" on stdout says that it serves.`,
		Example: `  seqsvr dev
  seqsvr dev --chat --data ./seq-data
  seqsvr dev --listen 127.0.0.1:0 --redis 127.0.0.1:0 --http 127.0.0.1:0   # free ports; see the ready line
  seqsvr dev --stores 5 --allocs 4 --lease-ttl 1s
  seqsvr dev --step-policy adaptive --step-max 1000   # steps follow each key's allocation rate
  seqsvr dev --sets 2   # and then: seqctl set balance`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if !c.Flags().Changed("raft-timeout") {
				f.raftTimeout = min(f.raftTimeout, lease.RaftTimeoutMax(f.leaseTTL))
			}
			f.spacesGiven = c.Flags().Changed("spaces")
			if err := f.check(); err != nil {
				return err
			}
			return runDev(c.Context(), f, c.OutOrStdout(), c.ErrOrStderr())
		},
	}
	fs := c.Flags()
	fs.StringVar(&f.data, "data", "", "directory to keep the state in (default: a temporary one)")
	fs.StringVar(&f.listen, "listen", "127.0.0.1:7100", "HOST:PORT for clients (the SDK and gRPC) and seqctl")
	fs.StringVar(&f.redis, "redis", "127.0.0.1:7379", "HOST:PORT for Redis clients; empty for none")
	fs.StringVar(&f.http, "http", "127.0.0.1:7180", "HOST:PORT for the HTTP API, console, metrics and health checks; empty for none")
	fs.StringSliceVar(&f.redisDatabases, "redis-databases", nil, rediskey.SettingHelp)
	fs.StringSliceVar(&f.spaces, "spaces", terms.SpaceTexts(terms.DefaultSpaceTexts()), terms.SpacesHelp)
	fs.BoolVar(&f.chat, "chat", false, "give a new cluster the exact space chat, which the manual's examples use")
	fs.IntVar(&f.stores, "stores", 3, "number of StoreSvrs of each Set")
	fs.IntVar(&f.allocs, "allocs", 2, "number of AllocSvrs of each Set")
	fs.IntVar(&f.sets, "sets", 1, "number of Sets; the first one, s1, owns everything at first")
	fs.DurationVar(&f.leaseTTL, "lease-ttl", lease.DefaultTTL, "how long an AllocSvr may serve without hearing from the leader")
	fs.DurationVar(&f.raftTimeout, "raft-timeout", devRaftTimeout, "Raft election timeout; at most a fifth of --lease-ttl, which also caps the default")
	f.steps.Declare(fs)
	fs.BoolVar(&f.insecure, "insecure", false, "allow listening beyond loopback; any client that connects has full access")
	fs.StringVar(&f.logLevel, "log-level", "warn", "minimum level logged to stderr: debug, info, warn, error")
	return c
}

func (f *devFlags) check() error {
	switch {
	case f.sets < 1 || f.sets > 9:
		return cli.Usagef("--sets %d: want 1 to 9", f.sets)
	case f.stores < 1 || f.stores > 9:
		return cli.Usagef("--stores %d: want 1 to 9, preferably an odd number", f.stores)
	case f.allocs < 1 || f.allocs > 64:
		return cli.Usagef("--allocs %d: want 1 to 64", f.allocs)
	case f.leaseTTL < lease.TTLMin:
		return cli.Usagef("--lease-ttl %v: want at least %v", f.leaseTTL, lease.TTLMin)
	case f.raftTimeout > lease.RaftTimeoutMax(f.leaseTTL):
		return cli.Usagef("--raft-timeout %v: want at most %v, a fifth of --lease-ttl", f.raftTimeout, lease.RaftTimeoutMax(f.leaseTTL))
	case f.raftTimeout < 20*time.Millisecond:
		return cli.Usagef("--raft-timeout %v: want at least 20ms", f.raftTimeout)
	}
	// Report problems by flag name, because seqsvr dev has no configuration file.
	flag := func(key, format string, a ...any) error {
		return cli.Usagef("--%s %s", strings.ReplaceAll(key, "_", "-"), fmt.Sprintf(format, a...))
	}
	if problems := f.steps.Check(flag); len(problems) > 0 {
		return problems[0]
	}
	for _, a := range []struct {
		flag, addr string
		optional   bool
	}{{"listen", f.listen, false}, {"redis", f.redis, true}, {"http", f.http, true}} {
		if a.addr == "" && a.optional {
			continue
		}
		host, _, err := net.SplitHostPort(a.addr)
		if err != nil {
			return cli.Usagef("--%s %q: want HOST:PORT", a.flag, a.addr)
		}
		if !f.insecure && !config.Loopback(host) {
			return cli.Usagef("--%s %q is open to other machines, without TLS: add --insecure to give full access to any client that connects", a.flag, a.addr)
		}
		if _, err := net.ResolveTCPAddr("tcp", a.addr); err != nil {
			return cli.Usagef("--%s %q: %v: want HOST:PORT", a.flag, a.addr, err)
		}
	}
	if _, err := zapcore.ParseLevel(f.logLevel); err != nil {
		return cli.Usagef("--log-level %q: want debug, info, warn or error", f.logLevel)
	}
	return nil
}

func runDev(ctx context.Context, f devFlags, stdout, stderr io.Writer) (err error) {
	databases, err := rediskey.ParseDatabases(f.redisDatabases)
	if err != nil {
		return cli.Usagef("--redis-databases %v", err)
	}
	spaces, err := terms.ParseSpaces(f.spaces)
	if err != nil {
		return cli.Usagef("--spaces %v", err)
	}
	if f.chat {
		if f.spacesGiven {
			return cli.Usagef("--chat cannot be combined with --spaces: add chat:name:exact to that list")
		}
		spaces = terms.DevelopmentSpaceTexts()
	}
	log, err := (&config.Log{Level: f.logLevel, Format: "console"}).Logger()
	if err != nil {
		return err
	}
	if f.logLevel == "warn" {
		log = log.WithOptions(zap.WrapCore(quietRaft))
	}
	daemon.OutliveLogReader()
	rpc.SetLogger(log)
	first, second, release := cli.Signals(ctx)
	defer release()

	dir := f.data
	if dir == "" {
		if dir, err = os.MkdirTemp("", "seqsvr-dev-"); err != nil {
			return fmt.Errorf("no temporary directory: %w: name one with --data", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if err := files.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("--data: %w", err)
	}
	if _, used, _ := disk.LoadIdentity(dir); used {
		return fmt.Errorf("%s belongs to seqsvr run or storesvr: use that command, or choose another --data", dir)
	}
	// A temporary cluster keeps its arena (memory-mapped) files in its own directory, so that they
	// are deleted with that directory.
	var arenas func(string) string
	if f.data != "" {
		if m := newShm(shmDir, dir); m != nil {
			if err := m.begin(dir); err != nil {
				return fmt.Errorf("shared memory: %w", err)
			}
			defer m.end()
			arenas = m.arena
		}
	}
	declared := spaces
	if !f.spacesGiven && hasDevCluster(dir) {
		// The cluster keeps its spaces, which an earlier release or --spaces may have chosen. The
		// stores accept an empty list with any data, whereas nil would stand for the default spaces.
		declared = []terms.Space{}
	}
	steps, nameSteps := f.steps.Rules()
	c, err := cluster.Start(cluster.Options{
		Dir: dir, ArenaPath: arenas, Sets: f.sets, Stores: f.stores, Allocs: f.allocs, Spaces: declared,
		Listen: f.listen, Redis: f.redis, HTTP: f.http,
		LeaseTTL: f.leaseTTL, RaftTimeout: f.raftTimeout, Steps: steps, NameSteps: nameSteps, StopLinger: time.Millisecond,
		Faults: true,
		Store:  func(c *node.StoreConfig) { c.RequestIDs = devRequestIDs },
		Alloc:  func(c *node.AllocConfig) { c.RedisDatabases, c.AdminOnRPC = databases, new(true) },
		Logger: log,
	})
	if err != nil {
		return fmt.Errorf("the cluster did not start: %w", err)
	}
	stopped := make(chan error, 1)
	defer func() {
		sctx, cancel := notify.WithWatchdog(second, stopTimeout)
		defer cancel()
		go func() { stopped <- c.Stop(sctx) }()
		select {
		case serr := <-stopped:
			err = errors.Join(err, serr)
		case <-second.Done():
			// A forced exit loses nothing, because the data directory and the shared memory outlive
			// the process.
			err = errors.Join(err, cli.ErrForced)
		}
	}()
	sctx, cancel := context.WithTimeout(first, startTimeout)
	defer cancel()
	if err := c.WaitReady(sctx); err != nil {
		if first.Err() != nil {
			return nil
		}
		return fmt.Errorf("the cluster is not ready after %v: %w", startTimeout, err)
	}
	a := c.Endpoints()
	fmt.Fprintf(stdout, "ready listen=%s redis=%s http=%s\n", a.RPC, a.Redis, a.HTTP)
	printHelp(stderr, a, f, spaces, c.Alloc(0).Routes().Load().Spaces)
	fctx, cancel := context.WithCancel(first)
	defer cancel()
	select {
	case <-first.Done():
		return nil
	case err := <-c.Failed(fctx):
		return fmt.Errorf("a node failed: %w", err)
	}
}

// hasDevCluster reports whether dir holds the directory of a store. It does not rely on
// cluster.json, which the user may remove, and which a failed first start may leave behind.
func hasDevCluster(dir string) bool {
	entries, _ := os.ReadDir(dir) // cluster.Start reports an unusable directory.
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		_, used, _ := disk.LoadIdentity(filepath.Join(dir, e.Name()))
		return used
	})
}

// quietRaft drops the log entries of Raft and its transport. With all peers in one process, every
// start and stop would otherwise look like a failure.
func quietRaft(c zapcore.Core) zapcore.Core { return quietCore{c} }

type quietCore struct{ zapcore.Core }

func (c quietCore) With(f []zapcore.Field) zapcore.Core { return quietCore{c.Core.With(f)} }

func (c quietCore) Check(e zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	switch e.LoggerName {
	case "raft", "transport", "snapshots":
		return ce
	}
	return c.Core.Check(e, ce)
}

func printHelp(w io.Writer, a cluster.Endpoints, f devFlags, declared, spaces []terms.Space) {
	env := ""
	if a.RPC != "127.0.0.1:7100" {
		env = "SEQ_SERVER=" + a.RPC + " "
	}
	fmt.Fprintf(w, "\nA cluster is running.")
	if a.HTTP != "" {
		fmt.Fprintf(w, " See it, and try it:\n\n  http://%s/\n", a.HTTP)
	}
	fmt.Fprintf(w, "\nIn another terminal:\n\n")
	lines := []string{
		"alloc 42",
		"alloc 42 -n 100",
	}
	for _, space := range slices.Backward(spaces) {
		if space.Kind == terms.KindName {
			lines = append(lines, "--space "+space.Name+" alloc si_7_8")
			break
		}
	}
	lines = append(lines, "status")
	if f.sets > 1 {
		lines = append(lines, "set balance --yes", "set list")
	}
	seqctl := "seqctl"
	if _, err := os.Stat("cmd/seqctl/main.go"); err == nil { // In a checkout, it may not be installed.
		seqctl = "go run ./cmd/seqctl"
	}
	for _, line := range lines {
		fmt.Fprintf(w, "  %s%s %s\n", env, seqctl, line)
	}
	if host, port, err := net.SplitHostPort(a.Redis); err == nil {
		fmt.Fprintf(w, "  redis-cli -h %s -p %s INCR 42\n", host, port)
	}
	if a.HTTP != "" {
		fmt.Fprintf(w, "  curl http://%s/v1/alloc -d '{\"key\":\"42\"}'\n", a.HTTP)
	}
	if unmet := terms.UnmetSpaces(declared, spaces); unmet != "" {
		fmt.Fprintf(w, "\nThis cluster keeps the spaces that it had. The space %s.\n", unmet)
	}
	if f.data == "" {
		fmt.Fprintf(w, "\nIts state is deleted on exit (Ctrl-C); keep it with --data DIR.\n\n")
	} else {
		fmt.Fprintf(w, "\nIts state is in %s. Ctrl-C ends it.\n\n", f.data)
	}
}
