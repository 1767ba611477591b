package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/internal/httpd"
)

const (
	// restartAfter is how long the simulated supervisor waits before it restarts a killed node. It
	// is long enough to show in the console, and much shorter than a lease.
	restartAfter = 500 * time.Millisecond
	// offAfterLease is how long an unplugged machine stays off after its lease has expired.
	offAfterLease = 5 * time.Second
)

// faults lets the web console kill AllocSvrs. To keep the console reachable, it listens on the
// console's address itself and forwards each request to a running AllocSvr.
type faults struct {
	cluster *Cluster
	http    *httpd.Server
	addr    string
	ctx     context.Context
	end     context.CancelFunc
	busy    sync.WaitGroup

	mu   sync.Mutex
	up   []*member[*node.Alloc]
	open bool
}

func (c *Cluster) serveFaults(addr string) error {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return fmt.Errorf("the console's port: %w: is a cluster running already? --http takes another address, or port 0 for a free one", err)
	}
	f := &faults{cluster: c, addr: reachable(ln)}
	f.ctx, f.end = context.WithCancel(context.Background())
	f.http = httpd.ServeHandler(ln, f, nil, c.opts.Logger)
	c.faults = f
	return nil
}

// ServeHTTP passes the request to the first running AllocSvr.
func (f *faults) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	var first http.Handler
	if len(f.up) > 0 {
		first = f.up[0].node
	}
	f.mu.Unlock()
	if first == nil {
		http.Error(w, "no AllocSvr is running: try again in a few seconds", http.StatusServiceUnavailable)
		return
	}
	first.ServeHTTP(w, r)
}

func (f *faults) markRunning(m *member[*node.Alloc]) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.up = append(f.up, m)
}

// take removes an AllocSvr from the list of running nodes, so that two requests cannot both kill
// it.
func (f *faults) take(id string) (*member[*node.Alloc], error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.IndexFunc(f.up, func(m *member[*node.Alloc]) bool { return m.id == id })
	switch {
	case !f.open:
		return nil, errors.New("the cluster is starting or stopping")
	case i < 0:
		return nil, fmt.Errorf("%s is not running", id)
	}
	m := f.up[i]
	f.up = slices.Delete(f.up, i, i+1)
	f.busy.Add(1)
	return m, nil
}

// Kill implements httpapi.Faults. The restarted node resumes from the counters in its arena.
func (f *faults) Kill(id string) (time.Duration, error) {
	m, err := f.take(id)
	if err != nil {
		return 0, err
	}
	defer f.busy.Done()
	began := time.Now()
	m.kill()
	err = f.startAfter(m, restartAfter)
	return time.Since(began), err
}

// Unplug simulates a power loss. It deletes the node's shared memory and leaves its session open,
// so the Set must wait for the node's lease to expire.
func (f *faults) Unplug(id string) (time.Duration, error) {
	m, err := f.take(id)
	if err != nil {
		return 0, err
	}
	m.kill()
	err = os.Remove(f.cluster.opts.ArenaPath(id))
	off := f.cluster.opts.LeaseTTL + offAfterLease
	go func() {
		defer f.busy.Done()
		_ = f.startAfter(m, off) // startAfter has already logged the error
	}()
	return off, err
}

// startAfter restarts a node on its old addresses after a pause, and waits until it is ready.
func (f *faults) startAfter(m *member[*node.Alloc], pause time.Duration) error {
	if !notify.Pause(f.ctx, pause) {
		return f.ctx.Err()
	}
	for {
		err := f.cluster.startAlloc(m, m.redisAddr, m.httpAddr)
		if err == nil {
			break
		}
		f.cluster.opts.Logger.Sugar().Errorf("could not restart %s: %v", m.id, err)
		if !notify.Pause(f.ctx, time.Second) {
			return err
		}
	}
	for m.node.Ready() != nil {
		if !notify.Pause(f.ctx, readyPoll) {
			return f.ctx.Err()
		}
	}
	return nil
}

func (f *faults) allow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.open = true
}

// forbid disables fault injection, and waits for kills and restarts in progress to finish.
func (f *faults) forbid() {
	f.mu.Lock()
	f.open = false
	f.mu.Unlock()
	f.end()
	f.busy.Wait()
}
