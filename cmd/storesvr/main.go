// storesvr runs one StoreSvr, a node of a Set's durable tier.
package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/daemon"
	"github.com/seqsvr/seqsvr/cmd/internal/recovercmd"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
)

func main() {
	c := &config.StoreSvr{}
	root := storeCommand("Run one StoreSvr: a member of a Set's Raft group", c, c)
	root.Long += "\nA new cluster needs storesvr create first."
	created, recovered := &config.StoreSvr{}, &config.StoreSvr{}
	recovery := recovercmd.OfStore(recovered)
	root.AddCommand(
		daemon.Create("storesvr", "  storesvr create --config /etc/seqsvr/storesvr.yaml", created, created),
		recovery.Describe(storeCommand(recovercmd.Short, recovery, recovered), "storesvr"),
	)
	root.CompletionOptions.DisableDefaultCmd = true
	cli.Main(root)
}

func storeCommand(short string, settings daemon.Settings, c *config.StoreSvr) *cobra.Command {
	return daemon.Server("storesvr", short, example, settings, &c.Log,
		func(log *zap.Logger) (*daemon.Running, error) { return start(c, log) })
}

const example = `  storesvr --config /etc/seqsvr/storesvr.yaml
  storesvr --config storesvr.yaml --check-config
  storesvr --node s1 --data /var/lib/seqsvr/s1 --bootstrap \
    --rpc-listen 10.0.0.1:7110 --raft-listen 10.0.0.1:7120 --http-listen 10.0.0.1:7190 \
    --peers s1=10.0.0.1:7120/10.0.0.1:7110,s2=10.0.0.2:7120/10.0.0.2:7110,s3=10.0.0.3:7120/10.0.0.3:7110`

func start(c *config.StoreSvr, log *zap.Logger) (*daemon.Running, error) {
	daemon.KeepOwner(c.Data, log)
	daemon.Memory{StoreMB: c.StoreMemoryMB}.FitContainer(log)
	n, httpAddr, err := node.StartStoreSvr(c, log)
	if err != nil {
		return nil, err
	}
	return &daemon.Running{
		Ready: n.Ready, Failed: n.Failed(), Stop: n.Shutdown, StopTimeout: c.StopTimeout,
		ReadyLine: fmt.Sprintf("node=%s rpc=%s raft=%s http=%s", c.Node, c.RPCAdvertise, c.RaftAdvertise, httpAddr),
	}, nil
}
