package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/journal"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/chaos/sim/random"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Bugs selects deliberate defects in all packages. The zero value is the correct system.
type Bugs struct {
	Store state.Bugs
	Alloc allocsvr.Bugs
	// AskOneStore gives each AllocSvr the address of only one store, instead of all of them.
	AskOneStore bool
	// ForgetSync makes the stores reply before their writes are synced. It applies only to
	// power-loss runs.
	ForgetSync bool
	// LostIsNotSent makes the transport wrongly tell the client that a request was never sent when
	// its reply is lost.
	LostIsNotSent bool
	// AnyCluster makes clients accept numbers from whichever cluster is at an address.
	AnyCluster bool
}

const (
	clusterName = "sim"
	clusterID   = "sim-cluster"
)

// Cluster is a simulated cluster. It runs inside a testing/synctest bubble, on simulated time.
type Cluster struct {
	evicted    atomic.Uint64
	fileCounts disk.Counts
	// streamed counts the batches that were answered over a commit stream.
	streamed atomic.Int64
	// overlapCrashes counts the leaders that crashed while their commits overlapped.
	overlapCrashes atomic.Int64
	// These count the faults of losesData that have begun and ended.
	dataLossesBegun, dataLossesEnded atomic.Int64

	opt      Options
	net      *network.Network
	events   *journal.Ring
	recorder *history.Recorder
	monitor  *monitor
	begun    time.Time

	drives int
	// The first Set stores the directory, which maps key ranges to Sets. storeIDs lists the stores
	// of all Sets, including spares.
	sets      []*simSet
	storeIDs  []string
	ownership *ownershipChecker
	owners    *owners
	mu        sync.Mutex
	stores    map[string]*storeHost
	allocs    map[string]*allocHost
}

// allocHost is a machine with shared memory, on which an AllocSvr may run.
type allocHost struct {
	set    *simSet
	clock  *skewedClock
	region *region.Heap
	boot   int
	proc   *network.Process
	server *allocsvr.Server
	// The running field is true from the start of the process until it begins to crash or stop.
	running bool
	ended   chan struct{}
}

func closedChan() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

// newCluster creates the machines without starting any process.
func newCluster(opt Options) *Cluster {
	size := 20_000
	if opt.Crowd > 0 {
		size = 2_000
	}
	events := journal.New(size)
	rec := history.NewRecorder()
	c := &Cluster{
		opt: opt, events: events, net: network.New(opt.Seed, events),
		recorder: rec, monitor: newMonitor(events, rec), begun: time.Now(),
		stores: map[string]*storeHost{}, allocs: map[string]*allocHost{},
	}
	c.net.Arrived = c.monitor.arrived
	c.net.SetWeather(opt.Weather)
	if opt.Sets > 1 {
		c.ownership = newOwnershipChecker(c)
	}
	r := random.New(opt.Seed, random.Hash("machines"), 0)
	clock := func() *skewedClock {
		return newSkewed(c.begun, r.Between(time.Hour, 100*time.Hour), r.Within(1-driftMax, 1+driftMax))
	}
	wall := random.New(opt.Seed, random.Hash("wall clocks"), 0)
	for i := range opt.Sets {
		set := newSet(i, opt)
		c.sets = append(c.sets, set)
		c.storeIDs = append(c.storeIDs, set.machines...)
		for _, id := range set.machines {
			c.stores[id] = &storeHost{id: id, set: set, peers: set.stores, disk: c.newDrive(), ended: closedChan(), clock: clock()}
			c.stores[id].clock.ahead = wall.Between(0, wallSkewMax)
		}
		for _, id := range set.allocs {
			c.allocs[id] = &allocHost{set: set, ended: closedChan(), clock: clock()}
		}
	}
	c.drawSpeeds()
	return c
}

func rpcAddr(id string) string { return id + ":7100" }

func (c *Cluster) isStore(id string) bool { return slices.Contains(c.storeIDs, id) }

func (c *Cluster) clockOf(id string) *skewedClock {
	if h := c.stores[id]; h != nil {
		return h.clock
	}
	return c.allocs[id].clock
}

func (c *Cluster) allocIDs() (all []string) {
	for _, set := range c.sets {
		all = append(all, set.allocs...)
	}
	return all
}

func (c *Cluster) allocsThat(running bool) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(c.allocIDs(), func(id string) bool { return c.allocs[id].running != running })
}

func (c *Cluster) runningAllocs() []string { return c.allocsThat(true) }

func (c *Cluster) runningOf(set *simSet) []string {
	return slices.DeleteFunc(c.runningAllocs(), func(id string) bool { return c.allocs[id].set != set })
}

func (c *Cluster) stoppedAllocs() []string { return c.allocsThat(false) }

func (c *Cluster) clientHosts() []string {
	var out []string
	for i := range c.opt.Clients {
		out = append(out, fmt.Sprintf("c%d", i+1))
	}
	return out
}

func (c *Cluster) everyone() []string {
	return slices.Concat(c.storeIDs, c.allocIDs(), c.clientHosts())
}

// startAlloc starts an AllocSvr on its machine's existing shared memory, if any.
func (c *Cluster) startAlloc(id string) { c.startAllocSlowly(id, 0, nil) }

// startAllocSlowly is like startAlloc for a node with so many keys that it needs the time slow before
// its handshake. The process dies if abort is closed before that.
func (c *Cluster) startAllocSlowly(id string, slow time.Duration, abort <-chan struct{}) {
	h := c.allocs[id]
	<-h.ended
	if h.region == nil {
		h.region = region.NewHeap(id, 0)
		h.boot++
	}
	stores := rpcAddrs(h.set.listed)
	if c.opt.Bugs.AskOneStore {
		i := slices.Index(h.set.allocs, id)
		stores = stores[i : i+1]
	}
	p := c.net.Start(id)
	cfg := allocsvr.Config{
		Node: id, Cluster: clusterName, Addr: rpcAddr(id), Stores: stores,
		Region: h.region, BootID: fmt.Sprintf("%s-boot-%d", id, h.boot),
		Steps: c.opt.steps(), MaxN: uint32(min(c.opt.Step*20, 100_000)), IdleAfter: c.opt.IdleAfter,
		Clock: h.clock, Logger: journal.Logger(c.events, id),
		Dial:     func(addr string) (allocsvr.StoreConn, error) { return c.dialStore(p, addr), nil },
		DialPeer: func(addr string) (allocsvr.PeerConn, error) { return network.PeerConn(c.net.Dial(p, addr)), nil },
		Spaces:   map[string]allocsvr.SpaceConfig{terms.DefaultSpace: {Resident: new(c.opt.resident)}},
		Bugs:     c.opt.Bugs.Alloc,
	}
	if slow > 0 {
		// Start meets and reports the same error.
		cfg.Resumption, _ = allocsvr.Resume(cfg, 0)
		if !notify.PauseUnless(abort, slow) {
			c.net.Kill(p, false)
			_ = cfg.Resumption.Close()
			return
		}
	}
	srv, err := allocsvr.Start(cfg)
	if err != nil {
		c.monitor.violation("alloc %s does not start: %v", id, err)
		return
	}
	c.mu.Lock()
	h.proc, h.server, h.running = p, srv, true
	c.mu.Unlock()
	c.net.Listen(p, srv)
}

// crashAlloc kills an AllocSvr as kill -9 does. If lose is set, the machine and its arena are lost
// too.
func (c *Cluster) crashAlloc(id string, lose bool) {
	c.endAlloc(id, func(h *allocHost) {
		c.net.Kill(h.proc, lose)
		h.server.Kill()
		h.proc.Handlers.Wait()
	})
	if lose {
		c.allocs[id].region = nil
	}
}

func (c *Cluster) stopAlloc(id string) {
	c.endAlloc(id, func(h *allocHost) {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		if err := h.server.Stop(ctx); err != nil {
			c.events.Add("stop %s: %v", id, err)
		}
		c.net.Kill(h.proc, false)
		h.proc.Handlers.Wait()
	})
	<-c.allocs[id].ended
}

func (c *Cluster) endAlloc(id string, end func(*allocHost)) {
	c.mu.Lock()
	h := c.allocs[id]
	if h.server == nil {
		c.mu.Unlock()
		return
	}
	ended := make(chan struct{})
	gone := *h
	h.server, h.proc, h.running, h.ended = nil, nil, false, ended
	c.mu.Unlock()
	go func() {
		defer close(ended)
		c.evicted.Add(gone.server.Stats().Evicted)
		end(&gone)
	}()
}

func (c *Cluster) copyArena(id string) *region.Heap {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.allocs[id].region.Clone()
}

// replaceArena replaces a machine's shared memory after its process has exited. If reboot is set,
// the machine also gets a new boot ID.
func (c *Cluster) replaceArena(id string, region *region.Heap, reboot bool) {
	h := c.allocs[id]
	<-h.ended
	c.mu.Lock()
	defer c.mu.Unlock()
	h.region = region
	if reboot {
		h.boot++
	}
}

// flipBit flips a bit in one nonzero word of a machine's shared memory. The word's position is
// given as a fraction between 0 and 1.
func (c *Cluster) flipBit(id string, at float64, bit int) {
	h := c.allocs[id]
	<-h.ended
	var used []*atomic.Uint64
	for off := int64(0); off < h.region.Size(); off += pageBytes {
		words := h.region.Words(off, pageBytes)
		for i := range words {
			if words[i].Load() != 0 {
				used = append(used, &words[i])
			}
		}
	}
	if len(used) > 0 {
		w := used[int(at*float64(len(used)))%len(used)]
		w.Store(w.Load() ^ 1<<bit)
	}
}

const pageBytes = 4096

// skewedClock is a machine's clock. It runs at its own rate, and may jump forward as CLOCK_BOOTTIME
// does after a suspend. It never goes backward.
type skewedClock struct {
	start time.Time
	mu    sync.Mutex
	// base is this clock's reading at its last adjustment, and since is the simulated time of that
	// adjustment.
	base  time.Duration
	since time.Duration
	rate  float64
	// ahead is the error of the machine's time of day. It is constant.
	ahead time.Duration
}

// wallSkewMax is the most by which two stores' times of day differ.
const wallSkewMax = 90 * time.Second

// Wall returns the machine's time of day; see clock.Wall.
func (c *skewedClock) Wall() time.Time { return time.Now().Add(c.ahead) }

var _ clock.Simulated = (*skewedClock)(nil)

// driftMax is the largest relative error of a clock's rate. Leases tolerate clocks that differ by
// 10%, so (1 − driftMax)/(1 + driftMax) must exceed 0.9.
const driftMax = 0.045

func newSkewed(start time.Time, base time.Duration, rate float64) *skewedClock {
	return &skewedClock{start: start, base: base, rate: rate, since: time.Since(start)}
}

func (c *skewedClock) Now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nowLocked()
}

func (c *skewedClock) nowLocked() time.Duration {
	return c.base + time.Duration(float64(time.Since(c.start)-c.since)*c.rate)
}

func (c *skewedClock) set(rate float64, jump time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base, c.since = c.nowLocked()+max(jump, 0), time.Since(c.start)
	c.rate = rate
}
