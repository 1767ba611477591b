package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// This file checks that the nodes' advertised Redis ports accept connections. A node can hold
// its lease while a firewall or a wrong address keeps Redis clients out.

const (
	every   = time.Second
	timeout = 1500 * time.Millisecond
	// A port changes its state after this many results in a row, so that a flapping one does not move
	// the clients back and forth.
	streakNeeded = 3
)

type port struct {
	down bool
	// streak counts the latest results that contradict down.
	streak int
}

// redisProber probes in the background.
type redisProber struct {
	// Close stops the probes.
	Close func()

	mu    sync.Mutex
	ports map[string]port
}

// startRedisProber probes the addresses that targets returns, by node name. They include this node's own. After
// each round, it reports the nodes that are unreachable.
func startRedisProber(targets func() map[string]string, report func(unreachable []string)) *redisProber {
	p := &redisProber{}
	p.Close = notify.Background(context.Background(), func(ctx context.Context) {
		for notify.Pause(ctx, every) {
			nodes := targets()
			p.round(ctx, slices.Collect(maps.Values(nodes)))
			report(slices.DeleteFunc(slices.Sorted(maps.Keys(nodes)), func(node string) bool { return !p.Down(nodes[node]) }))
		}
	})
	return p
}

// Down reports whether an address is unreachable. None is if all are: the addresses are then probably
// meant for clients outside a NAT.
func (p *redisProber) Down(addr string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, other := range p.ports {
		if !other.down {
			return p.ports[addr].down
		}
	}
	return false
}

func (p *redisProber) round(ctx context.Context, addrs []string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if len(addrs) < 2 { // There is no choice to make.
		addrs = nil
	}
	failed := notify.Parallel(addrs, func(addr string) bool {
		conn, err := tcp.DialContext(ctx, "tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err != nil
	})

	p.mu.Lock()
	defer p.mu.Unlock()
	next := make(map[string]port, len(addrs))
	for i, addr := range addrs {
		state := p.ports[addr]
		if state.streak++; state.down == failed[i] || state.streak >= streakNeeded {
			state = port{down: failed[i]}
		}
		next[addr] = state
	}
	p.ports = next
}
