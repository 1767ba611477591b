package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/node/config"
)

// installedConfig is the file that the packages' service runs with.
const installedConfig = "/etc/seqsvr/seqsvr.yaml"

func healthCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether the node on this machine is ready",
		Long: `Check whether the node on this machine is ready: exit with status 0 if so, else print why not.

It accepts the same file, environment variables and flags as seqsvr run, and uses
them to find the node's HTTP port and certificates. If they do not name a node, it
reads ` + installedConfig + `. It needs no login.`,
		Example: "  sudo seqsvr health\n  seqsvr health --config cluster/n1/seqsvr.yaml",
		Args:    cobra.NoArgs,
	}
	c := &config.Combined{}
	keys := config.NewKeys(cmd.Flags(), c.Declare)
	cmd.Flags().VisitAll(func(f *pflag.Flag) { f.Hidden = f.Name != "http" })
	file := cmd.Flags().String("config", cli.Getenv(configVariable), "the node's configuration file (also "+configVariable+")")
	timeout := cmd.Flags().Duration("timeout", 3*time.Second, "time limit")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var unreadable error
		if *file == "" && !namesNode(cmd.Flags()) {
			// A user who may not read the file can still check a node on the default port without TLS.
			_, unreadable = files.ReadSettings(installedConfig)
			if unreadable == nil {
				*file = installedConfig
			}
		}
		err := keys.Load(*file, os.LookupEnv)
		if err == nil {
			err = c.Locate(keys)
		}
		if err != nil {
			return cli.Usagef("configuration refused: %w", err)
		}
		if c.Alloc.HTTPListen == "" {
			return cli.Usagef("the node has no HTTP port: set http, or use the gRPC health service on its client port")
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), *timeout)
		defer cancel()
		err = checkReady(ctx, &c.Alloc)
		if err != nil && errors.Is(unreadable, fs.ErrPermission) {
			err = fmt.Errorf("%w; %w", err, unreadable)
		}
		if errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("%w: run this command as root or as the node's user", err)
		}
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), "ready")
		return err
	}
	return cmd
}

// namesNode reports whether a flag or an environment variable says where the node listens, or which
// node it is.
func namesNode(flags *pflag.FlagSet) bool {
	names := []string{"http", "listen", "listen-host", "advertise-host", "node", "peers", "join", "data", "tls-dir", "tls-cert"}
	return slices.ContainsFunc(names, func(name string) bool {
		_, inEnvironment := os.LookupEnv(config.EnvName(name))
		return inEnvironment || flags.Changed(name)
	})
}

func checkReady(ctx context.Context, c *config.AllocSvr) error {
	own, err := c.Security.Open(c.Cluster, c.Node, zap.NewNop())
	if err != nil {
		return err
	}
	scheme, transport := "http", &http.Transport{DisableKeepAlives: true}
	if own != nil {
		scheme, transport.TLSClientConfig = "https", own.ToNodes()
	}
	host, port, _ := net.SplitHostPort(c.HTTPListen)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+net.JoinHostPort(host, port)+"/readyz", http.NoBody)
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("no answer from %s: %w: check that the node is running with this configuration", req.URL, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(resp.Body, 4096))
		if resp.StatusCode == http.StatusBadRequest && own == nil {
			reason = []byte("the node requires TLS: pass its --config")
		}
		return fmt.Errorf("%s: %s", req.URL, strings.TrimSpace(string(reason)))
	}
	return nil
}
