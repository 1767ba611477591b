package evict

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// Config of an Evicter.
type Config struct {
	Arena *arena.Arena
	Table *sections.Table
	Queue *storelink.Queue
	// Window, if set, is trimmed before any key is evicted.
	Window *requestid.Window
	// IdleAfter and HighWater: see allocsvr.Config.
	IdleAfter time.Duration
	HighWater int
	// Crowded is how many requests wait for room in the arena, Returning how many keys are on their way back.
	Crowded, Returning *atomic.Int64
}

// Evicter looks at the keys of one session, lap after lap, and hands those back that
// are idle, or that must go for want of room. One goroutine does all of it, so much
// at a time: it holds no lock for longer than a page, and callers never wait for it
// but for room, or for a key that it closed.
type Evicter struct {
	cfg  Config
	stop context.CancelFunc
	done chan struct{}
	wake chan struct{} // holds one token: room is wanted

	// The goroutine's own:
	pace    pace
	begun   time.Time
	lapped  time.Time // when the last lap that ages began
	lapping bool
	aging   bool // this lap ages
	pressed bool
	crowded bool
	// closed is how many keys were; leaving has, for each page that was closed whole and
	// is on its way out, how many it was then.
	closed  int64
	leaving []int64
	// sec comes next, and so many after it, in this lap: the last one ended there. A
	// lap that is for room only stops where there is enough, so each page is tried in its turn.
	sec, left int
	shelves   []arena.Shelf
	held      []arena.Held
	picked    []arena.Held
}

const (
	// stepShelves and stepKeys bound what one step looks at and closes.
	stepShelves = 256
	stepKeys    = 4096
	// returningMax bounds the keys on their way out: what one batch holds, twice.
	returningMax = 2 * storelink.DefaultBatchOps
	// stepEvery is the time between steps, hurriedEvery that when room is wanted.
	stepEvery    = time.Second
	hurriedEvery = 5 * time.Millisecond
)

// Start begins to look. Close ends it.
func Start(cfg Config) *Evicter {
	ctx, stop := context.WithCancel(context.Background())
	v := &Evicter{
		cfg: cfg, stop: stop, done: make(chan struct{}), wake: make(chan struct{}, 1),
		pace: newPace(cfg.IdleAfter), begun: time.Now(),
	}
	go v.run(ctx)
	return v
}

// Close ends the goroutine. What it closed stays so.
func (v *Evicter) Close() {
	v.stop()
	<-v.done
}

// MakeRoom has keys handed back soon, while requests wait for room.
func (v *Evicter) MakeRoom() { notify.Ring(v.wake) }

func (v *Evicter) run(ctx context.Context) {
	defer close(v.done)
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
			// Room is no sooner there for asking more often.
			if rest := hurriedEvery - time.Since(stepped); rest > 0 {
				t.Reset(rest)
				continue
			}
		}
		stepped = time.Now()
		if !v.cfg.Table.Lost() {
			v.step(ctx)
		}
		if v.pressed || v.cfg.Crowded.Load() > 0 {
			t.Reset(min(tick, hurriedEvery))
		} else {
			t.Reset(tick)
		}
	}
}

// step looks at some shelves, if it is time to, and hands back what should go.
func (v *Evicter) step(ctx context.Context) {
	v.crowded = v.cfg.Crowded.Load() > 0
	if v.cfg.Window != nil {
		v.cfg.Window.Trim(uint64(time.Now().UnixMilli()))
	}
	// Nobody else has pages that names have left serve other keys.
	v.cfg.Arena.Settle()
	keys, used, limit := v.cfg.Arena.Usage()
	g := waterMarkOf(limit, v.cfg.HighWater)
	// Keys are handed back in the order in which they were closed.
	for back := v.closed - v.cfg.Returning.Load(); len(v.leaving) > 0 && v.leaving[0] <= back; {
		v.leaving = v.leaving[1:]
	}
	v.pressed = v.cfg.HighWater >= 0 && (g.pressed(v.pressed, keys, used, limit) || v.crowded && used > g.low)
	now := time.Now()
	due := v.lapped.IsZero() || now.Sub(v.lapped) >= v.pace.lapEvery(v.pressed)
	if due && !v.aging || !v.lapping && v.pressed && (v.crowded || !v.pace.spent) {
		v.lapping, v.aging, v.left, v.shelves = true, due, len(v.cfg.Table.All()), nil
		v.pace.began(due)
		if due {
			v.lapped = now
		}
	}
	var items []storelink.Item
	for n := 0; v.lapping && n < stepShelves && len(items) < stepKeys && v.cfg.Returning.Load() < returningMax; n++ {
		room := v.pressed && used-int64(len(v.leaving)) > g.low
		if !room && !v.aging {
			break
		}
		sh, ok := v.next()
		if !ok {
			v.pace.ended(now.Sub(v.begun), v.aging, v.crowded)
			v.lapping, v.aging = false, false
			break
		}
		items = append(items, v.look(sh, now.Sub(v.begun), room)...)
	}
	if len(items) == 0 {
		return
	}
	// Cut short only when the session has ended: then none of them is sent.
	_ = v.cfg.Arena.Guard().Wait(ctx)
	// On failure the queue has closed, and so does all else.
	_ = v.cfg.Queue.Submit(storelink.HandBack, items...)
}

// next is the shelf to look at; false at the end of a lap.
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

// look ages the keys of a shelf and closes those that should go; room: the page should, if it is old.
func (v *Evicter) look(sh arena.Shelf, now time.Duration, room bool) []storelink.Item {
	defer v.cfg.Arena.Guard().Enter().Exit()
	v.held, v.picked = v.held[:0], v.picked[:0]
	open, youngest := false, arena.AgeMax
	sh.Look(v.aging, func(h arena.Held) {
		v.held = append(v.held, h)
		if !h.Closed {
			open, youngest = true, min(youngest, h.Age)
		}
	})
	whole := room && open && v.pace.old(youngest, v.crowded)
	if whole {
		sh.Leave()
	} else if open {
		v.pace.stays(youngest)
	}
	for _, h := range v.held {
		if whole || h.Closed || v.pace.idle(h.Age, now) {
			v.picked = append(v.picked, h)
		}
	}
	if len(v.picked) == 0 {
		return nil
	}
	items := v.cfg.Table.All()[sh.Section()].HandBackIdle(v.picked)
	v.closed += int64(len(items))
	if whole {
		v.leaving = append(v.leaving, v.closed)
	}
	return items
}
