package app

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/rpc"
)

const (
	DefaultServer  = "127.0.0.1:7100"
	DefaultTimeout = 5 * time.Second
	ServerVariable = "SEQ_SERVER"
)

// App is what all commands share: the global flags and where output goes.
type App struct {
	Out output
	Err io.Writer
	// Colours: stdout is a terminal whose user wants them.
	Colours bool
	// bars: stderr is a terminal, where progress is drawn in place.
	bars bool

	Server, Space, Format string
	Timeout               time.Duration
	// token is what tokenFile, or the environment, has; "" for none.
	TokenFile, Token string
	TLS              cli.TLS
	// Dialer connects as tls says, once a command runs.
	Dialer rpc.Dialer
	// cluster keeps a command with the first cluster that answers it.
	cluster *rpc.FirstCluster
	// TimeoutGiven: --timeout also bounds what has no bound by default.
	TimeoutGiven bool
	// Servers is --server, split; not empty once a command runs.
	Servers []string
	// Relay is --relay.
	Relay      string
	relayNoted *sync.Once
}

func New(stdout, stderr io.Writer) *App {
	plain := os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb"
	cluster := new(rpc.FirstCluster)
	return &App{
		Dialer: rpc.Dialer{Cluster: cluster}, cluster: cluster,
		Out: output{w: stdout}, Err: stderr, relayNoted: new(sync.Once),
		Colours: isTerminal(stdout) && !plain,
		bars:    isTerminal(stderr) && !plain,
	}
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

func IsTerminalReader(r io.Reader) bool {
	f, ok := r.(*os.File)
	return ok && f != nil && term.IsTerminal(int(f.Fd()))
}

// output keeps the first failure to write, so that lost data is not taken for success.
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
	for _, s := range strings.Split(a.Server, ",") {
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
