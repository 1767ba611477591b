package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/chaos/sim/random"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
)

// thresholds decide when a store on real files reads ahead, checkpoints and flushes. A zero field
// selects production's default, which a run with few keys rarely reaches.
type thresholds struct {
	readAheadBytes   int64
	checkpointWrites int
	flushKeys        int
	flushSpread      float64
}

// thresholdsOf draws one store's thresholds. They differ between the replicas of a Set, so that a
// defect in one lookup path also makes the replicas diverge.
func thresholdsOf(seed uint64, store string) thresholds {
	r := random.New(seed, random.Hash("thresholds"), random.Hash(store))
	if r.Below(8) == 0 {
		return thresholds{}
	}
	pick := func(of ...int) int { return of[r.Below(len(of))] }
	return thresholds{
		// A file passes 48 KB during a run, so such a store uses both lookup paths.
		readAheadBytes:   int64(pick(0, 1, 1, 1, 48<<10)),
		checkpointWrites: pick(0, 2, 5, 20),
		flushKeys:        pick(4, 10, 10, 40, 150),
		flushSpread:      r.Within(0, 1),
	}
}

// openStorage opens a machine's disk for a new process.
func (c *Cluster) openStorage(h *storeHost, cfg storesvr.Config) (durable.Storage, error) {
	at := thresholdsOf(c.opt.Seed, h.id)
	cfg.StateFile = disk.Options{
		FlushKeys: at.flushKeys, Spread: func() float64 { return at.flushSpread },
		ReadAheadBytes: at.readAheadBytes, CheckpointWrites: at.checkpointWrites, Counts: &c.fileCounts,
	}
	storage, err := h.disk.open(cfg)
	if err != nil {
		return storage, err
	}
	if !h.standalone {
		storage.Keys = watchedKeys{storage.Keys, h.set.name, c}
	}
	return storage, nil
}

// padStateFiles creates idle keys, so that the records take one page of state.db or a tree of pages,
// depending on the seed. bbolt stores a smaller bucket inline, where read-ahead does not search for
// scattered keys. A run with several Sets gets none, because it migrates only a few keys at a time.
func (c *Cluster) padStateFiles() {
	if c.opt.Files == "" || len(c.sets) > 1 {
		return
	}
	r := random.New(c.opt.Seed, random.Hash("padding"), 0)
	missing := make([]string, 80+r.Below(200))
	for i := range missing {
		missing[i] = fmt.Sprintf("padding-%d", i)
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.opt.Patience)
	defer cancel()
	from, nodes := c.net.Start(crowdHost), c.runningAllocs()
	for i := 0; len(missing) > 0 && notify.Pause(ctx, 10*time.Millisecond); i++ {
		q := &seqpb.AllocRequest{Space: "conv", Names: missing, TimeoutMs: 2000}
		rep, err := network.SeqConn(c.net.Dial(from, rpcAddr(nodes[i%len(nodes)]))).Alloc(ctx, q)
		if err != nil {
			continue
		}
		missing = nil
		for _, f := range rep.Failures {
			missing = append(missing, q.Names[f.Index])
		}
	}
}
