// allocsvr runs one AllocSvr, a node of a Set's serving tier.
package main

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/daemon"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/config"
)

// stopMargin is the extra time allowed for closing the ports after the node has released its keys.
const stopMargin = 5 * time.Second

func main() {
	c := &config.AllocSvr{}
	server := daemon.Server("allocsvr", "Run one AllocSvr: it serves numbers from memory", example, c, &c.Log,
		func(log *zap.Logger) (*daemon.Running, error) { return start(c, log) })
	cli.Main(daemon.Restartable(server, func() (string, error) {
		_, err := c.Security.Open(c.Cluster, c.Node, zap.NewNop())
		return arenaCompatibilityID(c), err
	}))
}

func arenaCompatibilityID(c *config.AllocSvr) string {
	return arena.Heritage(c.Arena, c.Cluster, c.Node)
}

const example = `  allocsvr --config /etc/seqsvr/allocsvr.yaml
  allocsvr --config allocsvr.yaml --check-config
  allocsvr --node a1 --rpc-listen 10.0.0.1:7100 --http-listen 10.0.0.1:7180 \
    --stores 10.0.0.1:7110,10.0.0.2:7110,10.0.0.3:7110`

func start(c *config.AllocSvr, log *zap.Logger) (*daemon.Running, error) {
	daemon.KeepOwner(c.Data, log)
	own, err := c.Security.Open(c.Cluster, c.Node, log)
	if err != nil {
		return nil, err
	}
	lns, err := daemon.Listen(c.RPCListen, c.RedisListen, c.HTTPListen, c.AdminListen)
	if err != nil {
		return nil, err
	}
	daemon.Memory{HasAlloc: true, ArenaMB: c.ArenaMaxMB}.FitContainer(log)
	restarts := daemon.NewRestarts(arenaCompatibilityID(c))
	cfg := node.AllocConfigOf(c, own, log, lns[0], lns[1], lns[2], lns[3])
	cfg.Restart = restarts.Ask
	n, err := node.StartAlloc(cfg)
	if err != nil {
		return nil, err
	}
	restarts.ReleaseIf(n.ArenaDeleted)
	restarts.RequireVersion(n.ClusterVersion)
	return &daemon.Running{
		Ready: n.Ready, Failed: n.Failed(), Stop: n.Stop, Restarts: restarts, Yield: n.Yield, Listeners: lns,
		StopTimeout: c.StopTimeout + c.StopLinger + stopMargin,
		ReadyLine:   fmt.Sprintf("node=%s listen=%s redis=%s http=%s", c.Node, cfg.Addr, cfg.RedisAddr, cfg.HTTPAddr),
	}, nil
}
