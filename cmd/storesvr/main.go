// storesvr runs one StoreSvr, a node of a Set's durable tier.
package main

import (
	"fmt"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/cli/daemon"
	"github.com/seqsvr/seqsvr/cmd/internal/tiers"
	"github.com/seqsvr/seqsvr/internal/storemem"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
)

func main() {
	c := &config.StoreSvr{}
	cli.Main(daemon.Server("storesvr", "Run one StoreSvr: a member of a Set's Raft group", example, c, &c.Log, &c.StopTimeout,
		func(log *zap.Logger) (*daemon.Running, error) { return start(c, log) }))
}

const example = `  storesvr --config /etc/seqsvr/storesvr.yaml
  storesvr --config storesvr.yaml --check-config
  storesvr --node s1 --data /var/lib/seqsvr/s1 --bootstrap \
    --rpc-listen 10.0.0.1:7110 --raft-listen 10.0.0.1:7120 --http-listen 10.0.0.1:7190 \
    --peers s1=10.0.0.1:7120/10.0.0.1:7110,s2=10.0.0.2:7120/10.0.0.2:7110,s3=10.0.0.3:7120/10.0.0.3:7110`

func start(c *config.StoreSvr, log *zap.Logger) (*daemon.Running, error) {
	tiers.KeepOwner(c.Data, log)
	own, err := c.Security.Open(c.Cluster, c.Node, log)
	if err != nil {
		return nil, err
	}
	lns, err := daemon.Listen(c.RPCListen, c.HTTPListen)
	if err != nil {
		return nil, err
	}
	storemem.LimitRuntime(c.StoreMemoryMB)
	cfg := tiers.Store(c, own, log, lns[0], lns[1])
	if err := tiers.CheckEarlierData(&cfg); err != nil {
		return nil, err
	}
	n, err := node.StartStore(cfg)
	if err != nil {
		return nil, err
	}
	return &daemon.Running{
		Ready: n.Ready, Failed: n.Failed(), Stop: n.Shutdown,
		ReadyLine: fmt.Sprintf("node=%s rpc=%s raft=%s http=%s", c.Node, c.RPCAdvertise, c.RaftAdvertise, cfg.HTTPAddr),
	}, nil
}
