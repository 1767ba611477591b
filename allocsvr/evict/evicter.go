package evict

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// Config configures an Evicter.
type Config struct {
	Arena *arena.Arena
	Table *sections.Table
	Queue *storelink.Queue
	// Window is the deduplication cache. Each step frees its expired pages.
	Window *requestid.Window
	// IdleAfter is how long a key may stay unused before it is evicted. HighWater is the arena
	// usage, in percent, at which the least recently used keys are evicted.
	IdleAfter time.Duration
	HighWater int
	// Crowded is the number of requests waiting for free memory. Returning is the number of
	// evictions that the stores have not confirmed yet.
	Crowded, Returning *atomic.Int64
}

// Evicter removes keys from memory when they are idle or space is short. A single goroutine does
// the work in bounded steps, and holds a lock for at most one page. Callers wait for it only if
// they need free memory or a key that is being evicted.
type Evicter struct {
	cfg  Config
	stop func()
	wake chan struct{} // capacity 1; signaled when a request needs arena space

	// stopWaiting ends the wait at the node's throttle.
	stopWaiting atomic.Pointer[context.CancelFunc]

	// Only the eviction goroutine accesses the remaining fields.
	pace    pace
	begun   time.Time
	lapped  time.Time // start of the last scan that updated key ages
	lapping bool
	aging   bool // whether the current scan updates key ages
	pressed bool
	crowded bool
	behind  bool // whether the last step found as many keys to evict as it might
	// forCallers bounds the evictions for which callers wait. Unlike the node's throttle, it never shrinks.
	forCallers admission.Throttle
	// closed counts the key evictions started so far. For each page being evicted, leaving holds
	// the value of closed that includes the page's last key.
	closed  int64
	leaving []int64
	// The scan's next section, and how many sections remain. A new scan continues where the last
	// one stopped, so that every section is eventually scanned.
	sec, left int
	shelves   []arena.Shelf
	held      []arena.Held
	picked    []arena.Held
}

const (
	// stepShelves limits the pages scanned in one step.
	stepShelves = 512
	// stepEvery is the normal interval between steps, and hurriedEvery the interval under memory
	// pressure or with evictions left to do.
	stepEvery    = time.Second
	hurriedEvery = 5 * time.Millisecond
)

// Start starts the eviction goroutine, which runs until Close.
func Start(cfg Config) *Evicter {
	v := &Evicter{cfg: cfg, wake: make(chan struct{}, 1), pace: newPace(cfg.IdleAfter), begun: time.Now()}
	v.stop = notify.Background(context.Background(), v.run)
	return v
}

// Close stops the goroutine. Evictions that have started are not undone.
func (v *Evicter) Close() { v.stop() }

// MakeRoom wakes the evicter to free arena space for waiting requests.
func (v *Evicter) MakeRoom() {
	notify.Ring(v.wake)
	if stop := v.stopWaiting.Swap(nil); stop != nil {
		(*stop)()
	}
}

func (v *Evicter) run(ctx context.Context) {
	tick := stepEvery
	if idle := v.cfg.IdleAfter; idle > 0 {
		tick = max(min(tick, idle/16), time.Millisecond)
	}
	t := time.NewTimer(tick)
	defer t.Stop()
	var stepped time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-v.wake:
			// Keep steps at least hurriedEvery apart, however often requests ask for free memory.
			if rest := hurriedEvery - time.Since(stepped); rest > 0 {
				t.Reset(rest)
				continue
			}
		}
		stepped = time.Now()
		if !v.cfg.Table.Lost() {
			v.step(ctx)
		}
		if v.pressed || v.behind || v.cfg.Crowded.Load() > 0 {
			t.Reset(min(tick, hurriedEvery))
		} else {
			t.Reset(tick)
		}
	}
}

// step scans some pages, if a scan is due, and starts evicting the selected keys.
func (v *Evicter) step(ctx context.Context) {
	v.crowded = v.cfg.Crowded.Load() > 0
	v.cfg.Window.Trim(v.cfg.Window.Now())
	// Pages emptied by earlier evictions are freed only by this call.
	v.cfg.Arena.Settle()
	keys, used, limit := v.cfg.Arena.Usage()
	g := waterMarkOf(limit, v.cfg.HighWater)
	// Stop tracking the pages whose evictions are all confirmed. Confirmations arrive in order.
	for back := v.closed - v.cfg.Returning.Load(); len(v.leaving) > 0 && v.leaving[0] <= back; {
		v.leaving = v.leaving[1:]
	}
	v.pressed = v.cfg.HighWater >= 0 && (g.pressed(v.pressed, keys, used, limit) || v.crowded && used > g.low)
	now := time.Now()
	due := v.lapped.IsZero() || now.Sub(v.lapped) >= v.pace.lapEvery(v.pressed)
	if due && !v.aging || !v.lapping && v.pressed && (v.crowded || !v.pace.noCandidates) {
		v.lapping, v.aging, v.left, v.shelves = true, due, len(v.cfg.Table.All()), nil
		v.pace.beginLap(due)
		if due {
			v.lapped = now
		}
	}
	v.behind = false
	if !v.lapping {
		return
	}
	piece, err := v.enter(ctx)
	if err != nil {
		return
	}
	var items []storelink.Item
	for n := 0; n < stepShelves && len(items) < piece.Keys; n++ {
		needsRoom := v.pressed && used-int64(len(v.leaving)) > g.low
		if !needsRoom && !v.aging {
			break
		}
		sh, ok := v.next()
		if !ok {
			v.pace.endLap(now.Sub(v.begun), v.aging, v.crowded)
			v.lapping, v.aging = false, false
			break
		}
		items = append(items, v.scanShelf(sh, now.Sub(v.begun), needsRoom)...)
	}
	v.behind = len(items) >= piece.Keys
	if len(items) > 0 {
		// This fails only if the session has ended, in which case nothing is sent.
		_ = v.cfg.Arena.Guard().Wait(ctx)
	}
	// This fails only if the node is shutting down.
	_ = v.cfg.Queue.SubmitPiece(piece, storelink.Release, items)
}

// enter waits for the permission to evict keys, but not for so long that freed memory stays unused.
func (v *Evicter) enter(ctx context.Context) (*admission.Piece, error) {
	throttle, wait := v.cfg.Queue.Throttle(), stepEvery
	if v.crowded {
		throttle, wait = &v.forCallers, hurriedEvery
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if !v.crowded {
		v.stopWaiting.Store(&cancel)
	}
	return throttle.Enter(ctx, admission.PieceKeys)
}

func (v *Evicter) next() (arena.Shelf, bool) {
	for len(v.shelves) == 0 {
		if v.left == 0 {
			return arena.Shelf{}, false
		}
		sec := &v.cfg.Table.All()[v.sec]
		v.sec, v.left = (v.sec+1)%len(v.cfg.Table.All()), v.left-1
		if sec.Open() {
			v.shelves = v.cfg.Arena.Shelves(sec.No())
		}
	}
	sh := v.shelves[0]
	v.shelves = v.shelves[1:]
	return sh, true
}

// scanShelf scans one page and starts evicting its idle keys, unless their space is resident. If the
// needsRoom parameter is true, memory is short, and a page without recently used keys is evicted entirely.
func (v *Evicter) scanShelf(sh arena.Shelf, now time.Duration, needsRoom bool) []storelink.Item {
	defer v.cfg.Arena.Guard().Enter().Exit()
	v.held, v.picked = v.held[:0], v.picked[:0]
	open, youngest := false, arena.AgeMax
	sh.Look(v.aging, func(h arena.Held) {
		v.held = append(v.held, h)
		if !h.Closed {
			open, youngest = true, min(youngest, h.Age)
		}
	})
	whole := needsRoom && open && v.pace.evictable(youngest, v.crowded)
	if whole {
		sh.Leave()
	} else if open {
		v.pace.keep(youngest)
	}
	resident := v.cfg.Table.Spaces().Resident(sh.Space())
	for _, h := range v.held {
		if whole || h.Closed || !resident && v.pace.idle(h.Age, now) {
			v.picked = append(v.picked, h)
		}
	}
	if len(v.picked) == 0 {
		return nil
	}
	items := v.cfg.Table.All()[sh.Section()].ReleaseIdle(v.picked)
	v.closed += int64(len(items))
	if whole {
		v.leaving = append(v.leaving, v.closed)
	}
	return items
}
