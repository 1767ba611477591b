package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// reach fails unless a server accepts a connection. It thus detects a stopped cluster at once, which a call would
// retry until its timeout. It returns the addresses in the order that the search has found.
func (a *App) reach(ctx context.Context) ([]string, error) { return a.reachBy(ctx, tryConnection) }

func tryConnection(ctx context.Context, addr string) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err
}

func (a *App) reachBy(ctx context.Context, try func(ctx context.Context, addr string) error) ([]string, error) {
	var mu sync.Mutex
	// results has the outcome of the latest attempt at each address.
	results := map[string]error{}
	connects := func(ctx context.Context, addr string) bool {
		err := try(ctx, addr)
		mu.Lock()
		defer mu.Unlock()
		if earlier, tried := results[addr]; !tried || earlier != nil { // An address may be listed twice.
			results[addr] = err
		}
		return err == nil
	}
	for patience := a.firstPatience(); ; patience *= 2 {
		servers := a.workingFirst(ctx, a.Servers, patience, connects)
		if len(results) == 0 { // There was nothing to choose from.
			_ = slices.ContainsFunc(servers, func(addr string) bool { return connects(ctx, addr) })
		}
		var failures []error
		for _, addr := range a.Servers {
			err, tried := results[addr]
			if tried && err == nil {
				a.contacted.Store(true)
				return servers, a.checkCA(servers)
			}
			if tried {
				failures = append(failures, err)
			}
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil, errInterrupted
		}
		// A search gives up after a few seconds, but the command's timeout may allow a longer one.
		gaveUp := slices.ContainsFunc(failures, wasCutShort)
		if !gaveUp || expired(ctx) {
			return nil, a.unreached(failures)
		}
		clear(results)
	}
}

var errInterrupted = errors.New("interrupted: nothing was done: run it again")

func (a *App) unreached(failures []error) error {
	at := brief.List(a.Servers)
	var causes []string
	for _, err := range failures {
		if !errors.Is(err, syscall.ECONNREFUSED) {
			causes = append(causes, dialCause(err))
		}
	}
	if len(causes) == 0 {
		return fmt.Errorf(`no server answered at %s: start the node ("seqsvr dev" runs one to try out), or name another node with --server`, at)
	}
	return fmt.Errorf("no server answered at %s: %s: check --server and the network", at, brief.Join(slices.Compact(causes), "; "))
}

// wasCutShort reports whether a dial was still waiting when its search ended.
func wasCutShort(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, os.ErrDeadlineExceeded)
}

func dialCause(err error) string {
	if wasCutShort(err) {
		return "no connection in time"
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err.Error()
	}
	return err.Error()
}

// WithClient connects to the cluster, parses the given strings as keys, and calls f, all within the
// timeout.
func (a *App) WithClient(ctx context.Context, texts []string, f func(context.Context, *client.Client, []client.Key) error) error {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	return a.connected(ctx, texts, f)
}

// Watching is like WithClient, for commands that run until interrupted. The timeout bounds only the
// connection, unless --timeout was passed.
func (a *App) Watching(ctx context.Context, texts []string, f func(context.Context, *client.Client, []client.Key) error) error {
	if a.TimeoutGiven {
		return a.WithClient(ctx, texts, f)
	}
	return a.connected(ctx, texts, f)
}

func (a *App) connected(ctx context.Context, texts []string, f func(context.Context, *client.Client, []client.Key) error) error {
	if err := a.CheckKeys(texts); err != nil {
		return err
	}
	cl, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	keys, err := a.KeysOf(cl.Routes(), texts)
	if err != nil {
		return err
	}
	return f(ctx, cl, keys)
}

// Connect is Dial within the timeout, which bounds only the connection.
func (a *App) Connect(ctx context.Context) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	return a.Dial(ctx)
}

// Routes returns the cluster's route table, whatever --space names.
func (a *App) Routes(ctx context.Context) (*client.Table, error) {
	cl, err := a.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	return cl.Routes(), nil
}

func (a *App) Dial(ctx context.Context) (*client.Client, error) {
	servers, err := a.reach(ctx)
	if err != nil {
		return nil, err
	}
	servers = a.workingFirst(ctx, servers, a.firstPatience(), a.servesRoutes)
	opts := []client.Option{
		client.WithBudget(a.Timeout), client.WithToken(a.Token), client.WithClusterID(a.cluster.ClusterID()),
		client.WithRelay(client.RelayMode(a.Dialer.Relay.Mode)), client.WithLogger(slog.New(relayNotes{slog.DiscardHandler, a})),
	}
	if a.Dialer.TLS != nil {
		opts = append(opts, client.WithTLS(a.Dialer.TLS))
	}
	cl, err := client.Dial(ctx, servers, opts...)
	if err == nil {
		a.cluster.Learn(cl.Routes().ClusterID)
		return cl, nil
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, errInterrupted
	}
	at := brief.List(a.Servers)
	var refused *status.Failure
	var notSent *status.NotSent
	switch {
	case errors.As(err, &refused) && refused.Code == seqpb.Code_CODE_UNAUTHORIZED:
		a.contacted.Store(false)
		return nil, fmt.Errorf("%s: %s", refused.Message, a.tokenRemedy())
	case errors.As(err, &refused) && (refused.Code == seqpb.Code_CODE_NOT_READY || refused.Code == seqpb.Code_CODE_UNAVAILABLE):
		return nil, unavailableError{error: fmt.Errorf("the server at %s does not serve yet: %s: try again", brief.List(servers), refused.Message)}
	case errors.As(err, &notSent):
		err = notSent.Err
	}
	if lines := strings.Split(err.Error(), "\n"); len(lines) > brief.Few { // The SDK has a line for each server.
		err = errors.New(brief.Join(lines, "; "))
	}
	return nil, unavailableError{error: fmt.Errorf("no seqsvr answered at %s: %w: check --server (and --ca, if the cluster has TLS), or try a longer --timeout", at, OneLine(err))}
}

// OneLine joins the lines of a multi-line error.
func OneLine(err error) error {
	if text := err.Error(); strings.Contains(text, "\n") {
		return errors.New(strings.ReplaceAll(text, "\n", "; "))
	}
	return err
}

// Failed wraps an SDK error so that it yields the right exit status. The SDK's message already
// includes a remedy.
func Failed(err error) error {
	if errors.Is(err, client.ErrInvalidArgument) {
		return cli.Usage(OneLine(err))
	}
	return OneLine(err)
}

// unservedKinds are the failures of a key that no node served. They may be symptoms of an outage.
var unservedKinds = []client.Kind{client.KindUnavailable, client.KindNotReady, client.KindLeaseExpired}

// Each prints the successful results in order, and reports the failed ones on stderr. The exit
// status indicates a usage error only if every result failed with a usage error.
func Each[T any](a *App, results []T, errOf func(T) error, print func(int, T)) error {
	good, wrong, bad := 0, 0, 0
	var unserved []error
	var keys []string
	for i, r := range results {
		err := errOf(r)
		if err == nil {
			print(i, r)
			good++
			continue
		}
		if e, ok := errors.AsType[*client.Error](err); ok && slices.Contains(unservedKinds, e.Kind) {
			unserved, keys = append(unserved, OneLine(err)), append(keys, KeyText(e.Key.String()))
			continue
		}
		err = Failed(err)
		cli.Print(a.Err, err)
		if bad++; cli.ExitCode(err) == cli.ExitUsage {
			wrong++
		}
	}
	switch {
	case len(unserved) > 0:
		return unavailableError{errors.Join(unserved...), "nothing was done for " + strings.Join(keys, ", ")}
	case bad == 0:
		return nil
	case good == 0 && wrong == bad:
		return cli.Silent(cli.ExitUsage)
	}
	return cli.Silent(cli.ExitFailed)
}
