package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Run simulates one cluster under faults and checks the results. Violations are returned in the
// report and do not fail t.
func Run(t *testing.T, opt Options) Report {
	t.Helper()
	opt = opt.withDefaults()
	rep := Report{Seed: opt.Seed}
	synctest.Test(t, func(*testing.T) {
		c := newCluster(opt)
		c.owners = newOwners(c)
		c.events.Wrong = c.monitor.violation
		c.run(&rep)
		if !rep.OK() {
			rep.Log = c.dump()
		}
	})
	return rep
}

func (c *Cluster) run(rep *Report) {
	for _, id := range c.allMembers() {
		c.startStore(id)
	}
	for _, id := range c.firstAllocs() {
		c.startAlloc(id)
	}
	c.registerSets()
	c.addExactSpace()
	clients, err := c.dialClients()
	if err != nil {
		rep.Violations = append(rep.Violations, "clients: "+err.Error())
	} else {
		c.fill()
		c.padStateFiles()
		c.drive(rep, clients)
		for _, cl := range clients {
			_ = cl.Close()
		}
	}
	c.stopAndCheck(rep)
	rep.Simulated = time.Since(c.begun)
}

const (
	// crowdHost creates the extra keys of Options.Crowd and padStateFiles. Its calls are not recorded,
	// nor are those of hosts whose names begin with it.
	crowdHost = "crowd"
	// crowdFirst is the uid of the first filler key, and crowdBatch is the number of filler keys
	// per request.
	crowdFirst, crowdBatch = 1 << 20, 10_000
)

func (c *Cluster) fill() {
	from := c.net.Start(crowdHost)
	for next := uint64(0); next < uint64(c.opt.Crowd); {
		q := &seqpb.AllocRequest{Space: "uid", TimeoutMs: 2000}
		for i := next; i < min(next+crowdBatch, uint64(c.opt.Crowd)); i++ {
			q.Uids = append(q.Uids, crowdFirst+i)
		}
		for _, id := range c.runningAllocs() {
			rep, err := network.SeqConn(c.net.Dial(from, rpcAddr(id))).Alloc(context.Background(), q)
			if err == nil && len(rep.Failures) == 0 {
				next += crowdBatch
				break
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// The simulator counts these log messages to count failovers.
const (
	logResumed = "session resumed, no number is lost"
	logExpired = "lease ran out"
	logLeading = "leading"
)

func (c *Cluster) drive(rep *Report, clients []*client.Client) {
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	cfg := load.Config{
		Clients: c.opt.Clients, Keys: c.keys(), Seed: c.opt.Seed, Rate: c.opt.Rate,
		Timeout: c.opt.CallTimeout, NMax: uint32(c.opt.Step), ManyMax: 6,
		WithID: c.opt.WithID, Repeat: c.opt.Repeat, Skew: 1.2,
	}
	wg.Go(func() {
		if err := load.Run(ctx, cfg, c.recorder, func(i int) load.Target { return load.SDK(clients[i]) }); err != nil {
			c.monitor.violation("workload: %v", err)
		}
	})
	wg.Go(func() { c.watchDiffs(ctx) })
	if c.ownership != nil {
		wg.Go(func() { c.ownership.watch(ctx.Done()) })
	}
	gateway := c.startGateway(ctx, &wg)
	x := newNemesis(c, c.opt.Seed)
	x.run(c.opt.Faults, c.opt.Duration, c.opt.GapMin, c.opt.GapMax)
	rep.Faults = x.counts

	c.net.HealAll()
	c.net.SetWeather(network.Calm())
	for _, id := range c.allMembers() {
		if c.stores[id].node == nil {
			c.startStore(id)
		}
	}
	for _, id := range c.firstAllocs() {
		if !c.allocs[id].running {
			c.startAlloc(id)
		}
	}
	c.events.Add("the faults are over")
	healed := time.Now()
	patience, cancel := context.WithTimeout(ctx, c.opt.Patience)
	defer cancel()
	if err := load.Finish(patience, c.recorder, c.keys(), load.SDK(clients[0])); err != nil {
		c.monitor.violation("not available %v after the faults: %v", c.opt.Patience, err)
	}
	rep.Recovery = time.Since(healed)
	if len(c.sets) > 1 {
		c.awaitMoves(patience)
		rep.Moves, rep.Parts = c.moved()
	}
	rep.pushed, rep.resumed = gateway.finish()
	stop()
	wg.Wait()
	c.checkFinalAvailability(load.SDK(clients[0]))
}

// finalCheckTimeout is the time within which an idle, healthy cluster must serve all keys,
// if its disks and its network take no time.
const finalCheckTimeout = time.Second

// checkFinalAvailability verifies that every key has recovered, by allocating from it once more. It
// first waits for the leases of all dead processes to expire, because their keys are legitimately
// unavailable until then.
func (c *Cluster) checkFinalAvailability(target load.Target) {
	// Allow time for an election, after which the new leader waits for the leases of unresponsive
	// AllocSvrs to expire.
	ttl := c.opt.TTL
	if c.opt.Faults["set-lease"] > 0 {
		ttl *= 2
	}
	time.Sleep(ttl + 3*ttl/2)
	c.events.Add("every key is asked for once more")
	if c.opt.atEnd != nil {
		c.opt.atEnd(c)
	}
	// The keys are asked for one after another, and each may need a read and a commit.
	perKey := 2*c.opt.speeds.writeMax + 6*c.opt.speeds.roundTripMax
	ctx, cancel := context.WithTimeout(context.Background(), finalCheckTimeout+time.Duration(len(c.keys()))*perKey)
	defer cancel()
	if err := load.Finish(ctx, c.recorder, c.keys(), target); err != nil {
		c.monitor.violation("not served when every lease had ended or was renewed: %v", err)
	}
}

func (c *Cluster) firstAllocs() (all []string) {
	for _, set := range c.sets {
		all = append(all, set.allocs[:c.opt.Allocs]...)
	}
	return all
}

func (c *Cluster) stopAndCheck(rep *Report) {
	for _, id := range c.runningAllocs() {
		c.stopAlloc(id)
	}
	c.examine()
	for _, id := range c.storeIDs {
		c.crashStore(id, false)
	}
	for _, id := range c.storeIDs {
		<-c.stores[id].ended
	}
	for _, id := range c.allocIDs() {
		<-c.allocs[id].ended
	}
	c.net.Close()

	c.monitor.settle(c.recorder.History())
	h := c.recorder.History()
	h.Seed, h.Step = c.opt.Seed, int64(c.opt.Step)
	if c.opt.Planned && len(c.sets) == 1 {
		// Clear WindowSince, or the checker would excuse retries that were not deduplicated.
		// Planned maintenance must preserve every request ID.
		for i := range h.Ops {
			h.Ops[i].WindowSince = 0
		}
	}
	verdict := check.Check(h, check.Options{Limits: c.opt.Limits})
	for i := range h.Ops {
		if o := &h.Ops[i]; o.Client != c.monitor.ghosts.Number() {
			rep.Operations++
			if o.Outcome == history.OK {
				rep.Answered++
			}
		}
	}
	rep.Evicted = c.evicted.Load()
	rep.paths = pathCounts{
		readAhead:   c.fileCounts.ReadAhead.Load(),
		checkpoints: c.fileCounts.Checkpoints.Load(),
		flushes:     c.fileCounts.Flushes.Load(),
		streamed:    c.streamed.Load(),

		overlapCrashes: c.overlapCrashes.Load(),
	}
	rep.NumbersLost, rep.ExactKeys = verdict.NumbersLost, verdict.ExactKeys
	rep.Unserved = map[string]time.Duration{}
	for name, ms := range verdict.MaxUnavailableMS {
		rep.Unserved[name] = time.Duration(ms) * time.Millisecond
	}
	rep.Resumed, rep.Expired = c.events.Counted(logResumed), c.events.Counted(logExpired)
	rep.Elected = c.events.Counted(logLeading)
	rep.Failovers = rep.Resumed + rep.Expired + rep.Elected
	rep.Violations = append(rep.Violations, c.monitor.violations()...)
	for _, v := range verdict.Violations {
		rep.Violations = append(rep.Violations, v.String())
	}
}

func (c *Cluster) keys() []string {
	var keys []string
	for i := range c.opt.UIDs {
		keys = append(keys, uidKey(uidOf(i)))
	}
	for i := range c.opt.Names {
		keys = append(keys, fmt.Sprintf("conv/room-%d", i))
	}
	for i := range c.opt.ExactKeys {
		keys = append(keys, fmt.Sprintf("%s/room-%d", exactSpace.Name, i))
	}
	return keys
}

func (c *Cluster) dialClients() ([]*client.Client, error) {
	clients := make([]*client.Client, c.opt.Clients)
	errs := make([]error, c.opt.Clients)
	var wg sync.WaitGroup
	for i, host := range c.clientHosts() {
		wg.Go(func() { clients[i], errs[i] = c.dial(host, uint64(i)) })
	}
	wg.Wait()
	return clients, errors.Join(errs...)
}

func (c *Cluster) dial(host string, no uint64, more ...client.Option) (*client.Client, error) {
	servers := rpcAddrs(c.allocIDs())
	ctx, cancel := context.WithTimeout(context.Background(), c.opt.Patience)
	defer cancel()
	for {
		bugs := c.opt.Bugs
		wired := frames.WithWiring(ctx, frames.Wiring{
			Transport: network.Transport{Net: c.net, From: c.net.Start(host), LostIsNotSent: bugs.LostIsNotSent, AnyCluster: bugs.AnyCluster},
			Rand:      rand.NewPCG(c.opt.Seed*100+no, 0),
		})
		cl, err := client.Dial(wired, servers, append([]client.Option{client.WithCluster(clusterName)}, more...)...)
		if err == nil || ctx.Err() != nil {
			return cl, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (c *Cluster) dump() string {
	// Several runs may have the same seed.
	f, err := os.CreateTemp("", fmt.Sprintf("seqsvr-sim-%d-*.log", c.opt.Seed))
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	c.events.Dump(f)
	return f.Name()
}

// uidOf returns the i-th uid of a run. The uids are spaced so that they span several sections, with
// neighbors often in the same one.
func uidOf(i int) uint64 { return uint64(i) * 97 }

func uidKey(uid uint64) string { return fmt.Sprintf("uid/%d", uid) }
