package sim

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/random"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
)

// speeds bounds what each machine of a run draws from the seed.
type speeds struct {
	// A write to a store's Raft log takes between writeMin and writeMax.
	writeMin, writeMax time.Duration
	// Two servers are between roundTripMin and roundTripMax apart. A client is half as far from them.
	roundTripMin, roundTripMax time.Duration
}

// speedsOf returns the speeds of a random run: those of one machine, of zones or of a region.
func speedsOf(seed uint64, ttl time.Duration) speeds {
	r := random.New(seed, random.Hash("speeds"), 0)
	pick := func(of ...time.Duration) time.Duration { return of[r.Below(len(of))] }
	return speeds{writeMax: pick(0, time.Millisecond, ttl/200, ttl/40), roundTripMax: pick(0, 0, ttl/500, ttl/100)}
}

func (c *Cluster) drawSpeeds() {
	s := c.opt.speeds
	for _, id := range slices.Concat(c.storeIDs, c.allocIDs()) {
		r := random.New(c.opt.Seed, random.Hash("speeds"), random.Hash(id))
		c.net.SetDistance(id, r.Between(s.roundTripMin, s.roundTripMax)/4)
		if h := c.stores[id]; h != nil {
			h.speed = &diskSpeed{usual: r.Between(s.writeMin, s.writeMax), changed: notify.NewSignal()}
		}
	}
}

// hung is a write time that outlasts every run.
const hung = 1000 * time.Hour

// diskSpeed is how long a machine takes to write its Raft log.
type diskSpeed struct {
	usual   time.Duration
	changed *notify.Signal

	mu    sync.Mutex
	extra time.Duration
}

// slowBy lengthens every write, including one in progress, until the next call.
func (d *diskSpeed) slowBy(extra time.Duration) {
	d.mu.Lock()
	d.extra = extra
	d.mu.Unlock()
	d.changed.Give()
}

var errWriteLost = errors.New("the process died before its write was synced")

// await lets one write's time pass. It fails if the process dies first.
func (d *diskSpeed) await(died <-chan struct{}) error {
	for began := time.Now(); ; {
		changed := d.changed.Wait()
		d.mu.Lock()
		left := d.usual + d.extra - time.Since(began)
		d.mu.Unlock()
		if left <= 0 {
			return nil
		}
		select {
		case <-time.After(left):
		case <-changed:
		case <-died:
			return errWriteLost
		}
	}
}

// timed makes each append and vote take the machine's write time. One that is in progress when the
// process dies is lost.
func (d *diskSpeed) timed(st durable.Storage, died <-chan struct{}) durable.Storage {
	w := &timedWrites{speed: d, died: died, stable: st.Stable, staged: map[string]uint64{}}
	if st.Stage == nil {
		st.Stage = w.stage
	}
	st.Log = timedLog{st.Log, st.Log.(guard.Watermark), w}
	st.Stable = timedStable{st.Stable, w}
	return st
}

// timedWrites needs no lock, because a store makes one write at a time.
type timedWrites struct {
	speed  *diskSpeed
	died   <-chan struct{}
	stable raft.StableStore
	staged map[string]uint64
}

func (w *timedWrites) stage(key []byte, value uint64) error {
	w.staged[string(key)] = value
	return nil
}

func (w *timedWrites) write(store func() error) error {
	if err := w.speed.await(w.died); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(w.staged)) {
		if err := w.stable.SetUint64([]byte(key), w.staged[key]); err != nil {
			return err
		}
	}
	clear(w.staged)
	return store()
}

type timedLog struct {
	raft.LogStore
	guard.Watermark
	writes *timedWrites
}

func (l timedLog) StoreLogs(entries []*raft.Log) error {
	return l.writes.write(func() error { return l.LogStore.StoreLogs(entries) })
}

type timedStable struct {
	raft.StableStore
	writes *timedWrites
}

func (s timedStable) Set(key, value []byte) error {
	return s.writes.write(func() error { return s.StableStore.Set(key, value) })
}

// slowDisks lengthens the writes of some stores for a while.
func (x *nemesis) slowDisks(name string, stores []string, extra, d time.Duration) {
	end := x.begin(history.Fault{Name: name, Node: stores[0]}, stores...)
	for _, id := range stores {
		x.c.stores[id].speed.slowBy(extra)
	}
	x.later(d, func() {
		for _, id := range stores {
			x.c.stores[id].speed.slowBy(0)
		}
		end()
	})
}

// injectSlowDisks slows all disks of a Set, as a degraded storage service does.
func injectSlowDisks(x *nemesis) bool {
	set, ttl := x.set(), x.c.opt.TTL
	extra, d := x.r.Between(ttl/20, ttl/5), x.r.Between(time.Second, 6*time.Second)
	if !x.quiet(set.machines) {
		return false
	}
	x.slowDisks("slow-disks", x.c.members(set), extra, d)
	return true
}

func injectHungDisk(x *nemesis) bool {
	d := x.r.Between(500*time.Millisecond, 8*time.Second)
	id, ok := x.store(x.r.Chance(0.6))
	if ok {
		x.slowDisks("hung-disk", []string{id}, hung, d)
	}
	return ok
}

// injectLostWrites makes the leader lose entries that only a minority of the others has. That minority
// is then cut off, so the next leader is elected without those entries.
func injectLostWrites(x *nemesis) bool {
	unwritten, apart := x.r.Between(50*time.Millisecond, 300*time.Millisecond), x.r.Between(time.Second, 3*time.Second)
	leader, ok := x.store(true)
	if !ok {
		return false
	}
	set := x.c.setOf(leader)
	others := slices.DeleteFunc(slices.Clone(x.c.members(set)), func(id string) bool { return id == leader })
	informed, uninformed := others[:(len(others)+1)/2], others[(len(others)+1)/2:]
	end := x.begin(history.Fault{Name: "lost-writes", Node: leader}, set.machines...)
	eachLink(x.c.net.Cut, []string{leader}, uninformed)
	eachLink(x.c.net.Cut, informed, uninformed)
	x.c.stores[leader].speed.slowBy(hung)
	x.later(unwritten, func() {
		defer end()
		x.c.crashStore(leader, true)
		<-x.c.stores[leader].ended
		x.c.stores[leader].speed.slowBy(0)
		eachLink(x.c.net.Cut, []string{leader}, informed)
		x.c.startStore(leader)
		eachLink(x.c.net.Heal, []string{leader}, uninformed)
		x.sleep(apart)
		eachLink(x.c.net.Heal, informed, slices.Concat(uninformed, []string{leader}))
	})
	return true
}
