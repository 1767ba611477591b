package sections

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/parcel"
)

// The keys of a lost owner (storesvr/state/grants.go) are taken over in these steps, while
// their sections already serve:
//
//	grant  send one OpTakeOver for each section and space
//	watch  collect the keys that are released from now on (release_watch.go)
//	read   read a page of granted counters from the leader
//	load   copy each counter and its gap to the arena, unless the key has been used or released meanwhile
//
// Only latency depends on the last three: a call for a key that is not loaded gets the same numbers with
// an OpReserve. If the process dies or the section moves, the next owner starts over.

const (
	// grantStep is small because a key may no longer be in use, and another loss would skip its numbers.
	grantStep     terms.Seq = 100
	takeoverRetry           = 50 * time.Millisecond
	// A section that arrives with its parcel has usually been taken over already. It waits until none has
	// arrived for handoversQuiet, so that all share one scan.
	handoversQuiet = time.Second
)

// takeovers takes over sections, in one goroutine.
type takeovers struct {
	t    *Table
	wake chan struct{}
	// buffer belongs to that goroutine.
	buffer []parcel.Counter

	mu sync.Mutex
	// The last epoch in which each section was added, and in which it arrived with a parcel.
	added, handedOver epochs
	// pending holds the sections that wait for their takeover, which begins at due.
	pending epochs
	due     time.Time
}

type epochs = map[terms.Section]terms.Epoch

func newTakeovers(t *Table) *takeovers {
	return &takeovers{t: t, wake: make(chan struct{}, 1), added: epochs{}, handedOver: epochs{}, pending: epochs{}}
}

// postpone notes that a section has arrived with its parcel.
func (o *takeovers) postpone(sec *Section) {
	e := sec.Serving()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.handedOver[sec.no] = e
}

// add schedules the takeover of each listed section, once in each epoch in which it is served.
func (o *takeovers) add(lost []uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, i := range lost {
		if int(i) >= len(o.t.sections) {
			continue
		}
		no, e := terms.Section(i), o.t.sections[i].Serving()
		if e <= o.added[no] {
			continue
		}
		now := time.Now()
		if o.handedOver[no] != e {
			o.due = now
		} else if len(o.pending) == 0 || o.due.After(now) {
			o.due = now.Add(handoversQuiet)
		}
		o.added[no], o.pending[no] = e, e
		notify.Ring(o.wake)
	}
}

// next returns the sections that are due, or else a channel that fires when some are.
func (o *takeovers) next() (due epochs, later <-chan time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if wait := time.Until(o.due); wait > 0 {
		return nil, time.After(wait)
	}
	due, o.pending = o.pending, epochs{}
	return due, nil
}

func (o *takeovers) run(ctx context.Context) {
	for ctx.Err() == nil {
		due, later := o.next()
		if len(due) > 0 {
			o.takeOver(ctx, due)
			continue
		}
		select {
		case <-o.wake:
		case <-later:
		case <-ctx.Done():
		}
	}
}

func (o *takeovers) takeOver(ctx context.Context, secs epochs) {
	spaces := slices.DeleteFunc(slices.Clone(o.t.Spaces().All()), func(sp terms.Space) bool { return sp.Exact })
	began := time.Now()
	if o.grant(ctx, secs, spaces) != nil {
		return
	}
	for _, sp := range spaces {
		keys, err := o.loadSpace(ctx, secs, sp.ID)
		log := o.t.log.With(zap.String("space", sp.Name), zap.Int("sections", len(secs)), zap.Int("keys", keys), zap.Duration("took", time.Since(began)))
		switch {
		case ctx.Err() != nil:
		case err != nil:
			log.Warn("takeover incomplete; the other keys are loaded when they are used", zap.Error(err))
		case keys > 0:
			log.Info("sections taken over")
		}
	}
}

// grant commits the takeovers of all spaces together, so that no space waits for the commits of the others. After a
// refusal, the scan simply finds no counters.
func (o *takeovers) grant(ctx context.Context, secs epochs, spaces []terms.Space) error {
	answers := make(chan error, len(secs)*len(spaces))
	var items []storelink.Item
	for _, sp := range spaces {
		key := terms.Key{Space: sp.ID}
		step := min(grantStep, o.t.Spaces().of(key).Least())
		for _, no := range slices.Sorted(maps.Keys(secs)) {
			op := state.Op{Kind: state.OpTakeOver, Section: no, Epoch: secs[no], Key: key, Step: step}
			items = append(items, &takeoverItem{t: o.t, op: op, answers: answers})
		}
	}
	err := o.t.cfg.Queue.Submit(storelink.Release, items...)
	for left := len(items); left > 0 && err == nil; left-- {
		select {
		case err = <-answers:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// errNotRead wraps the errors after which a page is requested again.
var errNotRead = errors.New("the page was not read")

func (o *takeovers) loadSpace(ctx context.Context, secs epochs, space terms.SpaceID) (keys int, err error) {
	var after *seqpb.KeyRef
	for ctx.Err() == nil {
		scan := &seqpb.GrantedScan{Session: uint64(o.t.cfg.Session), Space: uint32(space), After: after}
		for _, no := range slices.Sorted(maps.Keys(secs)) {
			if o.t.sections[no].Serving() == secs[no] {
				scan.Sections = append(scan.Sections, uint32(no))
			}
		}
		if len(scan.Sections) == 0 {
			break
		}
		loaded, next, err := o.loadPage(ctx, secs, scan)
		keys += loaded
		switch {
		case errors.Is(err, errNotRead):
			o.t.log.Debug("takeover delayed", zap.Error(err))
			notify.Pause(ctx, takeoverRetry)
		case err != nil || next == nil:
			return keys, err
		default:
			after = next
		}
	}
	return keys, ctx.Err()
}

func (o *takeovers) loadPage(ctx context.Context, secs epochs, scan *seqpb.GrantedScan) (keys int, next *seqpb.KeyRef, err error) {
	t := o.t
	t.released.start()
	defer t.released.stop()
	page, err := t.cfg.ReadGranted(ctx, scan)
	if err != nil {
		return 0, nil, fmt.Errorf("%w: %w", errNotRead, err)
	}
	for _, part := range page.GetParts() {
		t.makeRoom()
		if t.crowded() {
			return keys, nil, errCrowded
		}
		o.buffer, err = parcel.Decode(o.buffer[:0], string(part))
		if err != nil {
			return keys, nil, err
		}
		loaded, err := t.loadGranted(secs, o.buffer)
		keys += loaded
		if err != nil {
			return keys, nil, err
		}
	}
	return keys, page.GetNext(), nil
}

// loadGranted holds the guard across the checks of each key, so a freeze that begins later finds the key.
func (t *Table) loadGranted(secs epochs, counters []parcel.Counter) (keys int, err error) {
	defer t.cfg.Arena.Guard().Enter().Exit()
	for _, c := range counters {
		sec := t.Of(c.Key)
		loaded, err := sec.loadGranted(secs[sec.no], c)
		if err != nil {
			return keys, err
		}
		if loaded {
			keys++
		}
	}
	return keys, nil
}

func (sec *Section) loadGranted(e terms.Epoch, c parcel.Counter) (loaded bool, err error) {
	t := sec.t
	sec.mu.Lock()
	defer sec.mu.Unlock()
	released := sec.returning[c.Key] != nil || t.released.has(c.Key)
	if !sec.servingAt(e) || !t.Ranges().Has(c.Key) || released && !t.cfg.Bugs.ReviveReleasedKeys {
		return false, nil
	}
	cell, err := t.cfg.Arena.Ensure(c.Key)
	if err != nil {
		return false, err
	}
	if t.cfg.Bugs.TakeOverWithoutGap {
		cell.Reserve(c.Cur, c.Bound)
		return true, nil
	}
	return cell.SetGap(c.GapFrom, c.Cur, c.Bound), nil
}

type takeoverItem struct {
	t       *Table
	op      state.Op
	answers chan<- error
}

// Fill implements storelink.Item.
func (it *takeoverItem) Fill(op *state.Op) bool {
	*op = it.op
	return !it.t.lost.Load()
}

// Done implements storelink.Item.
func (it *takeoverItem) Done(_ state.OpResult, err error) { it.answers <- err }
