package app

import (
	"context"
	"fmt"
	"log/slog"
	"net"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
)

// setUpRelay lets connections to unreachable nodes be relayed through the --server nodes.
func (a *App) setUpRelay() error {
	mode, ok := map[string]relay.Mode{"": relay.Auto, "auto": relay.Auto, "never": relay.Never, "always": relay.Always}[a.Relay]
	if !ok {
		return cli.Usagef("--relay %q: want auto, always or never", a.Relay)
	}
	a.Dialer.Relay = &relay.Dialer{Mode: mode, Servers: a.Servers, Token: func() string { return a.Token }, OnFirstUse: a.noteRelay}
	a.Dialer.Relay.Allowance.Grant(Stretch(hungRedirect, a.Timeout) - hungRedirect)
	if a.Dialer.TLS != nil {
		a.Dialer.Relay.Secure = func(c net.Conn, addr string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(context.Background(), a.Timeout)
			defer cancel()
			return certs.Secure(ctx, c, a.Dialer.TLS, addr)
		}
	}
	return nil
}

// DialNode connects to any advertised port of a node, with TLS if the cluster has it.
func (a *App) DialNode(addr string) (net.Conn, error) {
	d := a.Dialer.Relay
	c, err := d.Dial(addr, a.Timeout)
	if err != nil || d.Secure == nil {
		return c, err
	}
	return d.Secure(c, addr)
}

func (a *App) noteRelay(addr, via string) {
	a.relayNoted.Do(func() {
		fmt.Fprintf(a.Err, "note: %s is unreachable, or lies outside the tunnel; relaying through %s\n", addr, via)
	})
}

// relayNotes is a log handler that prints only the SDK's warning about relayed connections.
type relayNotes struct {
	slog.Handler
	app *App
}

func (relayNotes) Enabled(_ context.Context, level slog.Level) bool { return level == slog.LevelWarn }

func (h relayNotes) Handle(_ context.Context, r slog.Record) error {
	attrs := map[string]string{}
	for attr := range r.Attrs {
		attrs[attr.Key] = attr.Value.String()
	}
	if attrs["via"] != "" {
		h.app.noteRelay(attrs["node"], attrs["via"])
	}
	return nil
}
