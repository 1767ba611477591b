package load

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// Mix holds the relative weights of the kinds of calls. The default is 12:2:1:3.
type Mix struct{ Alloc, AllocN, AllocMany, Current int }

// Config configures Run. A zero field takes its default.
type Config struct {
	Clients int // 0 means 8 clients
	Keys    []string
	Seed    uint64
	// Ops is how many calls each client makes; 0 means to continue until the context is done.
	Ops int
	// Rate is the calls per second of each client; 0 means that each call starts when the previous
	// one returns.
	Rate float64
	// Timeout limits each call. The default is 5 s.
	Timeout time.Duration
	Mix     Mix
	// NMax is the most numbers that one AllocN call requests (default 50). ManyMax is the most keys
	// in one AllocMany call (default 8).
	NMax    uint32
	ManyMax int
	// WithID is the fraction of allocations that have a request ID. Repeat is the fraction of such
	// allocations that the client later sends again.
	WithID, Repeat float64
	// Skew, if greater than 1, is the exponent of a Zipf distribution over the keys. Otherwise keys
	// are chosen uniformly.
	Skew float64
}

func (c Config) filled() (Config, error) {
	if len(c.Keys) == 0 {
		return c, errors.New("load: no keys to work on")
	}
	c.Clients = cmp.Or(c.Clients, 8)
	c.Timeout = cmp.Or(c.Timeout, 5*time.Second)
	c.Mix = cmp.Or(c.Mix, Mix{12, 2, 1, 3})
	c.NMax = cmp.Or(c.NMax, 50)
	c.ManyMax = min(cmp.Or(c.ManyMax, 8), len(c.Keys))
	return c, nil
}

// Run drives the clients until each has made its calls or the context is done. It waits for calls
// in flight, so that the end of the test causes no unknown outcomes.
func Run(ctx context.Context, cfg Config, rec *history.Recorder, target func(client int) Target) error {
	cfg, err := cfg.filled()
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	for i := range cfg.Clients {
		w := newWorker(cfg, i, rec.Client(), target(i))
		w.exact = rec.IsExact
		wg.Go(func() { w.run(ctx) })
	}
	wg.Wait()
	return nil
}

type worker struct {
	cfg    Config
	log    *history.Log
	target Target
	rng    *rand.Rand
	zipf   *rand.Zipf
	// exact reports whether a key is in an exact space, where every allocation needs a request ID.
	exact func(key string) bool
	// sent holds earlier requests with a request ID, for the client to resend.
	sent []Request
}

const sentMax = 64

// afterFailure is how long a closed-loop client pauses after a failed call, so that it does not
// spin while the service is down.
const afterFailure = 5 * time.Millisecond

func newWorker(cfg Config, number int, log *history.Log, target Target) *worker {
	w := &worker{cfg: cfg, log: log, target: target, rng: rand.New(rand.NewPCG(cfg.Seed, uint64(number)))}
	if cfg.Skew > 1 {
		w.zipf = rand.NewZipf(w.rng, cfg.Skew, 1, uint64(len(cfg.Keys)-1))
	}
	return w
}

func (w *worker) run(ctx context.Context) {
	var tick <-chan time.Time
	if w.cfg.Rate > 0 {
		t := time.NewTicker(time.Duration(float64(time.Second) / w.cfg.Rate))
		defer t.Stop()
		tick = t.C
	}
	for n := 0; (w.cfg.Ops == 0 || n < w.cfg.Ops) && ctx.Err() == nil; n++ {
		if tick != nil {
			select {
			case <-tick:
			case <-ctx.Done():
				return
			}
		}
		if ok := w.call(ctx); !ok && tick == nil {
			notify.Pause(ctx, afterFailure)
		}
	}
}

// call makes one call drawn from the mix, and reports whether it succeeded for all its keys.
func (w *worker) call(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.cfg.Timeout)
	defer cancel()
	m := w.cfg.Mix
	switch x := w.rng.IntN(m.Alloc + m.AllocN + m.AllocMany + m.Current); {
	case x < m.Alloc:
		return allocOne(ctx, w.log, w.target, w.request(1))
	case x < m.Alloc+m.AllocN:
		return allocOne(ctx, w.log, w.target, w.request(w.cfg.NMax))
	case x < m.Alloc+m.AllocN+m.AllocMany:
		return w.many(ctx)
	default:
		return read(ctx, w.log, w.target, w.distinctKeys())
	}
}

func (w *worker) key() string {
	if w.zipf != nil {
		return w.cfg.Keys[w.zipf.Uint64()]
	}
	return w.cfg.Keys[w.rng.IntN(len(w.cfg.Keys))]
}

func (w *worker) distinctKeys() []string {
	n := 1 + w.rng.IntN(w.cfg.ManyMax)
	keys := make([]string, 0, n)
	for tries := 0; len(keys) < n && tries < 4*n; tries++ {
		if k := w.key(); !slices.Contains(keys, k) {
			keys = append(keys, k)
		}
	}
	return keys
}

func (w *worker) request(nMax uint32) Request {
	if len(w.sent) > 0 && w.rng.Float64() < w.cfg.WithID*w.cfg.Repeat {
		return w.sent[w.rng.IntN(len(w.sent))]
	}
	r := Request{Key: w.key(), N: 1 + w.rng.Uint32N(nMax)}
	if w.rng.Float64() < w.cfg.WithID || w.exact(r.Key) {
		r.ID = w.newID()
		if len(w.sent) < sentMax {
			w.sent = append(w.sent, r)
		} else {
			w.sent[w.rng.IntN(sentMax)] = r
		}
	}
	return r
}

func (w *worker) newID() (id history.RequestID) {
	binary.BigEndian.PutUint64(id[:8], w.rng.Uint64())
	binary.BigEndian.PutUint64(id[8:], w.rng.Uint64()|1)
	return id
}

func allocOne(ctx context.Context, log *history.Log, target Target, r Request) bool {
	id := log.Call(history.Op{Kind: history.Alloc, Key: r.Key, N: r.N, Request: r.ID})
	a := target.Alloc(ctx, r)
	log.Return(id, a)
	return a.Outcome == history.OK
}

func (w *worker) many(ctx context.Context) bool {
	var rs []Request
	for _, k := range w.distinctKeys() {
		r := Request{Key: k, N: 1 + w.rng.Uint32N(3)}
		if w.exact(k) {
			r.ID = w.newID()
		}
		rs = append(rs, r)
	}
	return many(ctx, w.log, w.target, rs)
}

func many(ctx context.Context, log *history.Log, target Target, rs []Request) bool {
	ids := make([]int, len(rs))
	for i, r := range rs {
		ids[i] = log.Call(history.Op{Kind: history.Alloc, Key: r.Key, N: r.N, Request: r.ID})
	}
	return returned(log, ids, target.AllocMany(ctx, rs))
}

func read(ctx context.Context, log *history.Log, target Target, keys []string) bool {
	ids := make([]int, len(keys))
	for i, k := range keys {
		ids[i] = log.Call(history.Op{Kind: history.Current, Key: k})
	}
	return returned(log, ids, target.Current(ctx, keys))
}

func returned(log *history.Log, ids []int, answers []history.Op) bool {
	all := true
	for i, id := range ids {
		log.Return(id, answers[i])
		all = all && answers[i].Outcome == history.OK
	}
	return all
}
