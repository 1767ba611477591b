package node

import (
	"net"
	"slices"

	"github.com/seqsvr/seqsvr/allocsvr/redis"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/config"
)

// redisNodes lists the nodes with a Redis port, in the order in which Sentinels name them as the master.
// That is the oldest session first, but drained nodes follow the others, and unreachable ones come last.
func (a *Alloc) redisNodes() []redis.Node {
	t := a.Routes().Load()
	if t == nil {
		return nil
	}
	var serving, idle, unreachable []redis.Node
	for _, set := range t.Sets {
		// The route table does not say which nodes are drained, but those own no section.
		owners := make(map[terms.SessionID]bool, len(set.Nodes))
		for i := range set.Sections {
			owners[set.Sections[i].Owner] = true
		}
		newest := make(map[string]terms.SessionID, len(set.Nodes)) // A restarted node can briefly have two sessions.
		for _, n := range set.Nodes {
			newest[n.ID] = n.Session
		}
		for _, n := range set.Nodes {
			switch node := (redis.Node{ID: n.ID, Addr: n.RedisAddr}); {
			case n.RedisAddr == "" || newest[n.ID] != n.Session:
			case a.redisProbe.Down(n.RedisAddr):
				unreachable = append(unreachable, node)
			case !owners[n.Session]:
				idle = append(idle, node)
			default:
				serving = append(serving, node)
			}
		}
	}
	return slices.Concat(serving, idle, unreachable)
}

// redisTargets returns the Redis addresses to probe, by node name. It leaves out a loopback address of
// another machine, which only that machine's clients can use.
func (a *Alloc) redisTargets() map[string]string {
	targets := map[string]string{}
	if t := a.Routes().Load(); t != nil {
		for _, set := range t.Sets {
			for _, n := range set.Nodes {
				if n.RedisAddr != "" && (!onLoopback(n.RedisAddr) || onLoopback(n.Addr)) {
					targets[n.ID] = n.RedisAddr
				}
			}
		}
	}
	return targets
}

func onLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return config.Loopback(host)
}
