package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/daemon"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
)

const (
	// storeStopTimeout is the extra shutdown time for the store, beyond the AllocSvr's
	// stop_timeout.
	storeStopTimeout = 10 * time.Second
	// configVariable is the environment variable that supplies the default of --config for the
	// commands that take a node's settings.
	configVariable = "SEQ_CONFIG"
)

const runExample = `  seqsvr run --data ./seq-data                     # a durable single node on loopback
  seqsvr run --config /etc/seqsvr/seqsvr.yaml      # as written by seqsvr init
  seqsvr run --config /etc/seqsvr/seqsvr.yaml --check-config
  seqsvr run --data ./n2 --node n2 --advertise-host 127.0.0.2 --join 127.0.0.1`

func runCommand() *cobra.Command {
	c := &config.Combined{}
	cmd := nodeCommand("run", "Run a production node: a StoreSvr and an AllocSvr in one process", runExample, c, c)
	cmd.Long += "\nA new cluster needs seqsvr create first. Relative paths in the file are relative to the file."
	return cmd
}

func nodeCommand(name, short, example string, settings daemon.Settings, c *config.Combined) *cobra.Command {
	cmd := daemon.Server(name, short, example, settings, &c.Alloc.Log,
		func(log *zap.Logger) (*daemon.Running, error) { return startNode(c, log) })
	cmd.Use = name + " {--config FILE | --data DIR}"
	return withConfigVariable(cmd)
}

func createCommand() *cobra.Command {
	c := &config.Combined{}
	return withConfigVariable(daemon.Create("seqsvr run", `  seqsvr create --data ./seq-data
  sudo seqsvr create --config /etc/seqsvr/seqsvr.yaml`, c, &c.Store))
}

func withConfigVariable(cmd *cobra.Command) *cobra.Command {
	file := cmd.Flags().Lookup("config")
	file.Usage += " (also " + configVariable + ")"
	_ = file.Value.Set(cli.Getenv(configVariable))
	return cmd
}

func startNode(c *config.Combined, log *zap.Logger) (*daemon.Running, error) {
	a := &c.Alloc
	daemon.KeepOwner(c.Store.Data, log)
	daemon.Memory{HasAlloc: true, ArenaMB: a.ArenaMaxMB, StoreMB: c.Store.StoreMemoryMB}.FitContainer(log)
	n, err := node.Start(c, log)
	if err != nil {
		return nil, err
	}
	return &daemon.Running{
		Ready: n.Ready, Failed: n.Failed(), Stop: n.Stop, StopTimeout: a.StopTimeout + a.StopLinger + storeStopTimeout,
		ReadyLine: fmt.Sprintf("listen=%s redis=%s http=%s", a.RPCAdvertise, a.RedisAdvertise, a.HTTPAdvertise),
	}, nil
}
