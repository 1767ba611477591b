package app

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
)

const (
	DefaultServer  = "127.0.0.1:7100"
	ServerVariable = "SEQ_SERVER"
	// ClusterVariable has the ID of the only cluster to use, as it does for the SDKs.
	ClusterVariable = "SEQ_CLUSTER_ID"
)

// App holds the state that all commands share: the global flags and the output streams.
type App struct {
	Out output
	Err io.Writer
	// Colours is true if stdout is a terminal and color is not disabled.
	Colours bool
	// bars is true if stderr is a terminal that can show a progress bar.
	bars bool

	Server, Space, Format string
	Timeout               time.Duration
	// Token is the login token from TokenFile or the environment, or "" if there is none.
	TokenFile, Token string
	TLS              cli.TLS
	// Dialer connects to nodes. The Check method configures it from the TLS and relay flags.
	Dialer rpc.Dialer
	// The cluster field holds the cluster of ClusterVariable, or else the first that answers, so
	// that a command never talks to two clusters.
	cluster *rpc.FirstCluster
	// TimeoutGiven is true if --timeout was passed. The timeout then also bounds commands that have
	// none by default.
	TimeoutGiven bool
	// Patience is how long a search waits for the first node before it asks others, or 0 for half a second. A short
	// timeout reduces it.
	Patience time.Duration
	// Servers lists the addresses in --server. It is not empty after a successful call to Check.
	Servers []string
	// Relay is the --relay flag, which controls tunneling to unreachable nodes through other nodes.
	Relay      string
	relayNoted *sync.Once
	contacted  *atomic.Bool
	searched   *searchMemory
}

func New(stdout, stderr io.Writer) *App {
	plain := os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb"
	cluster := new(rpc.FirstCluster)
	cluster.Learn(strings.TrimSpace(os.Getenv(ClusterVariable)))
	return &App{
		Dialer: rpc.Dialer{Cluster: cluster}, cluster: cluster, searched: newSearchMemory(),
		Out: output{w: stdout}, Err: stderr, relayNoted: new(sync.Once), contacted: new(atomic.Bool),
		Colours: cli.IsTerminal(stdout) && !plain,
		bars:    cli.IsTerminal(stderr) && !plain,
	}
}

// output is a writer that remembers its first error, so that a command whose output was lost does
// not report success.
type output struct {
	w   io.Writer
	Err error
}

func (o *output) Write(b []byte) (int, error) {
	if o.Err != nil {
		return 0, o.Err
	}
	n, err := o.w.Write(b)
	o.Err = err
	return n, err
}

// Sync makes the output survive a power failure, if it is redirected to a file.
func (o *output) Sync() error { return files.SyncOutput(o.w) }

func OutputLost(err error) error {
	return fmt.Errorf("the output could not be written: %w: the command still took effect; see seqctl current and status", err)
}

// Check validates the global flags.
func (a *App) Check() error {
	if a.Format != "table" && a.Format != "json" {
		return cli.Usagef("--output %q: want table or json", a.Format)
	}
	if a.Timeout <= 0 {
		return cli.Usagef("--timeout %v: want a positive duration, like 5s", a.Timeout)
	}
	if a.Space == "" {
		return cli.Usagef("--space is empty: want the name of a space, like uid or conv")
	}
	var err error
	if a.Dialer.TLS, err = a.TLS.Config(); err != nil {
		return err
	}
	a.Servers = nil
	for s := range strings.SplitSeq(a.Server, ",") {
		if s = strings.TrimSpace(s); s == "" {
			continue
		}
		if _, port, err := net.SplitHostPort(s); err != nil || port == "" {
			return cli.Usagef("--server %q: want HOST:PORT[,HOST:PORT…]", s)
		}
		a.Servers = append(a.Servers, s)
	}
	if len(a.Servers) == 0 {
		return cli.Usagef("--server is empty: want HOST:PORT[,HOST:PORT…]")
	}
	return a.setUpRelay()
}

func (a *App) JSON() bool { return a.Format == "json" }

// Contacted reports whether the command has connected to a node in --server, and no node has
// refused it since. Only then can an outage be the cause of its failure.
func (a *App) Contacted() bool { return a.contacted.Load() }
