package moves

import (
	"errors"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/diskroom"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// sweepAfter is how long a Set's key ranges must stay unchanged before it deletes the records
	// of migrated keys. The delay avoids slowing down a running migration.
	sweepAfter = 5 * time.Second
	sweepRetry = time.Second
)

// sweepLoop deletes, in the background, the records of ranges that have migrated to other Sets, and
// those of aborted chunks and dropped spaces. Such records are never served. But a source that was restored
// may lack some of them, and its chunk then fails the comparison until they are gone.
func (d *driver) sweepLoop() {
	var swept []sets.Range
	var discarded map[sets.MoveID]sets.Part
	done, delay, dropped := false, sweepAfter, d.droppedSpaces()
	for d.ctx.Err() == nil {
		changed := d.svc.changed.Wait()
		own, idle := d.sweepable()
		if now := d.discardedChunks(); !maps.Equal(now, discarded) {
			discarded, done = now, false
		}
		// The ranges need not show a drop, because the space may have been added since the last sweep. An
		// operator waits for its deletion.
		if now := d.droppedSpaces(); !slices.Equal(now, dropped) {
			dropped, done, delay = now, false, 0
		}
		if !idle || done && slices.Equal(own, swept) {
			select {
			case <-d.ctx.Done():
			case <-changed:
			}
			continue
		}
		if !notify.Pause(d.ctx, delay) {
			return
		}
		delay = sweepAfter
		if now, idle := d.sweepable(); !idle || !slices.Equal(own, now) {
			continue
		}
		n, err := d.sweep(own)
		switch {
		case err != nil && d.ctx.Err() == nil:
			d.log.Warn("sweeping failed, and will be tried again", zap.Error(err))
			notify.Pause(d.ctx, sweepRetry)
		case err == nil:
			swept, done = own, true
			if n > 0 {
				d.log.Info("leftovers of moved ranges and dropped spaces swept", zap.Int("keys", n))
			}
		}
	}
}

func (d *driver) discardedChunks() map[sets.MoveID]sets.Part {
	chunks := map[sets.MoveID]sets.Part{}
	_ = d.svc.group.Read(func(st *state.State) {
		for id, in := range st.Meta.In {
			if in.Phase == state.InDiscarded {
				chunks[id] = in.Part
			}
		}
	})
	return chunks
}

func (d *driver) droppedSpaces() (names []string) {
	_ = d.svc.group.Read(func(st *state.State) { names = terms.DroppedNames(st.Spaces()) })
	return names
}

// sweepable returns the ranges whose keys the Set owns. Its second result is false while a migration
// chunk is being imported.
func (d *driver) sweepable() (own []sets.Range, idle bool) {
	idle = true
	_ = d.svc.group.Read(func(st *state.State) {
		own = sets.Live(st.Ranges, st.Spaces())
		for _, in := range st.Meta.In {
			idle = idle && in.Phase != state.InImporting
		}
	})
	return own, idle
}

func (d *driver) sweep(own []sets.Range) (swept int, err error) {
	svc := d.svc
	var spaces []terms.Space
	if err := svc.group.Read(func(st *state.State) { spaces = st.Meta.Spaces() }); err != nil {
		return 0, err
	}
	left := sets.Without(sets.WholeSpaces(spaces), own...)
	room := diskBudget{set: svc.cfg.Set, bytesPerKey: diskroom.Deleted}
	for _, gone := range left {
		for after, done := (terms.Key{}), false; !done; {
			page, err := svc.group.Scan(disk.Filter{Within: &gone}, after, state.SweepMax)
			if err != nil {
				return swept, err
			}
			if err := room.take(d.ctx, svc, len(page.Records)); err != nil {
				return swept, err
			}
			after, done = page.Next, page.Done
			err = admission.EachPiece(d.ctx, svc.leader.Throttle(), page.Records, d.deleteRecords)
			if errors.Is(err, errRangesChanged) {
				return swept, nil // the caller starts over
			}
			if err != nil {
				return swept, err
			}
			swept += len(page.Records)
		}
	}
	return swept, nil
}

var errRangesChanged = errors.New("the Set's key ranges have changed")

func (d *driver) deleteRecords(records []disk.KeyRecord) error {
	c := state.Sweep{Keys: make([]terms.Key, len(records))}
	for i, kr := range records {
		c.Keys[i] = kr.Key
	}
	rep, err := d.svc.group.Propose(d.ctx, c)
	if err == nil && rep.Refusal != state.OK {
		return errRangesChanged
	}
	return err
}
