package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/cli/daemon"
	"github.com/seqsvr/seqsvr/cmd/internal/tiers"
	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
)

const (
	// storeStopTimeout is the extra shutdown time for the store, beyond the AllocSvr's
	// stop_timeout.
	storeStopTimeout = 10 * time.Second
	// configVariable is the environment variable that supplies the default of --config for both
	// "seqsvr run" and "seqsvr health".
	configVariable = "SEQ_CONFIG"
)

const runExample = `  seqsvr run --data ./seq-data                     # a durable single node on loopback
  seqsvr run --config /etc/seqsvr/seqsvr.yaml      # as written by seqsvr init
  seqsvr run --config /etc/seqsvr/seqsvr.yaml --check-config
  seqsvr run --data ./n2 --node n2 --advertise-host 127.0.0.2 --join 127.0.0.1`

func runCommand() *cobra.Command {
	c := &config.Combined{}
	cmd := nodeCommand("run", "Run a production node: a StoreSvr and an AllocSvr in one process", runExample, c, c)
	cmd.Long += "\nRelative paths in the file are relative to the file."
	return cmd
}

func nodeCommand(name, short, example string, settings daemon.Settings, c *config.Combined) *cobra.Command {
	var stopTimeout time.Duration
	cmd := daemon.Server(name, short, example, settings, &c.Alloc.Log, &stopTimeout,
		func(log *zap.Logger) (*daemon.Running, error) {
			stopTimeout = c.Alloc.StopTimeout + c.Alloc.StopLinger + storeStopTimeout
			return startNode(c, log)
		})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if errors.Is(err, node.ErrRefused) {
			return cli.Usage(err) // exit with status 2, so that systemd does not restart the node
		}
		return err
	}
	cmd.Use = name + " {--config FILE | --data DIR}"
	file := cmd.Flags().Lookup("config")
	file.Usage += " (also " + configVariable + ")"
	_ = file.Value.Set(os.Getenv(configVariable))
	return cmd
}

func startNode(c *config.Combined, log *zap.Logger) (*daemon.Running, error) {
	a := &c.Alloc
	own, err := a.Security.Open(a.Cluster, a.Node, log)
	if err != nil {
		return nil, err
	}
	tiers.KeepOwner(c.Store.Data, log)
	for _, dir := range []string{c.Store.Data, filepath.Dir(a.Arena)} {
		if err := files.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
	}
	lns, err := daemon.Listen(a.RPCListen, a.RedisListen, a.HTTPListen, a.AdminListen, c.Store.RPCListen)
	if err != nil {
		return nil, err
	}
	tiers.LimitRuntime(a.ArenaMaxMB, c.Store.StoreMemoryMB, log)
	store, alloc := tiers.Store(&c.Store, own, log, lns[4], nil), tiers.Alloc(a, own, log, lns[0], lns[1], lns[2], lns[3])
	store.InitialAdmin = c.InitialAdmin
	if err := tiers.CheckEarlierData(&store); err != nil {
		return nil, err
	}
	n, err := node.StartCombined(store, alloc)
	if err != nil {
		return nil, err
	}
	return &daemon.Running{
		Ready: n.Ready, Failed: n.Failed(), Stop: n.Stop,
		ReadyLine: fmt.Sprintf("listen=%s redis=%s http=%s", alloc.Addr, alloc.RedisAddr, alloc.HTTPAddr),
	}, nil
}
