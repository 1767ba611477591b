package sections

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// After a machine loss, a key's reported gap starts at the last number that the stores have
// persisted. Allocations from memory do not update that number. To keep gaps small, a background
// goroutine periodically scans the arena and persists the last number of each idle key. The key
// stays in memory. A missed update only widens a reported gap.
//
// That costs a write for nearly every number of a key that is used rarely. Resident spaces accept the
// wider gaps instead.
const (
	// With these values, a key's last number is persisted 6 to 9 s after its last use.
	sweepEvery  = 3 * time.Second
	quietSweeps = 2
	// After a slow scan, pause for this multiple of the scan's duration.
	sweepRest = 30
)

// mark detects idle keys. Its upper 14 bits are a hash of a key and its counter. Its lower 2 bits are
// its age, which counts how many scans in a row found the same hash.
type mark uint16

const (
	markAge      mark = 3
	markRecorded mark = quietSweeps + 1
)

func markOf(k terms.Key, cur terms.Seq) mark {
	return mark((k.Hi*0x9e3779b97f4a7c15)>>32+uint64(cur)) << 2
}

func (m mark) hash() mark { return m &^ markAge }
func (m mark) age() mark  { return m & markAge }

type sweptSection struct {
	mu sync.Mutex
	sweepResult
}

// sweepResult is what the previous scan of a section has found.
type sweepResult struct {
	epoch terms.Epoch
	// How many numbers the section had issued, and whether any key's counter still had to be
	// persisted.
	taken      uint64
	unrecorded bool
	marks      map[arena.Shelf][]mark
	// sending holds the updates that the marks count as recorded, but that may not be committed yet.
	sending []*floorRecord
}

func (s *sweptSection) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweepResult = sweepResult{}
}

// recordedKeys tells which keys of a closed section have had their last number persisted.
type recordedKeys struct {
	marks   map[arena.Shelf][]mark
	sending map[terms.Key]bool
}

// recordedIn takes over the marks of a section that was served in the given epoch.
func (s *sweptSection) recordedIn(e terms.Epoch) recordedKeys {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != e {
		return recordedKeys{}
	}
	r := recordedKeys{marks: s.marks, sending: map[terms.Key]bool{}}
	for _, record := range s.sending {
		if !record.committed.Load() {
			r.sending[record.key] = true
		}
	}
	s.sweepResult = sweepResult{}
	return r
}

// on returns the test for the keys of one page.
func (r recordedKeys) on(shelf arena.Shelf) func(place int, k terms.Key, cur terms.Seq) bool {
	marks := r.marks[shelf]
	return func(place int, k terms.Key, cur terms.Seq) bool {
		return place < len(marks) && marks[place] == markOf(k, cur)|markRecorded && !r.sending[k]
	}
}

// inheritFloors marks all keys of a loaded section as recorded, except the given ones. A handover
// would otherwise make the sweep write every key again.
func (t *Table) inheritFloors(sec *Section, e terms.Epoch, unrecorded []terms.Key) {
	if int64(len(unrecorded)) == t.cfg.Arena.SectionKeys(sec.no) {
		return
	}
	except := make(map[terms.Key]bool, len(unrecorded))
	for _, k := range unrecorded {
		except[k] = true
	}
	result := sweepResult{epoch: e, unrecorded: true, marks: map[arena.Shelf][]mark{}}
	in := t.cfg.Arena.Guard().Enter()
	for _, shelf := range t.sweptShelves(sec) {
		var marks []mark
		shelf.Counters(func(place int, k terms.Key, cur terms.Seq) {
			if !except[k] {
				marks = withPlace(marks, place)
				marks[place] = markOf(k, cur) | markRecorded
			}
		})
		result.marks[shelf] = marks
	}
	in.Exit()
	sec.floors.mu.Lock()
	defer sec.floors.mu.Unlock()
	sec.floors.sweepResult = result
}

func withPlace(marks []mark, place int) []mark {
	return append(marks, make([]mark, max(0, place+1-len(marks)))...)
}

// sweptShelves returns a section's pages, except those of resident spaces.
func (t *Table) sweptShelves(sec *Section) []arena.Shelf {
	spaces := t.Spaces()
	return slices.DeleteFunc(t.cfg.Arena.Shelves(sec.no), func(sh arena.Shelf) bool { return spaces.Resident(sh.Space()) })
}

// recordFloors persists the last numbers of idle keys until ctx ends.
func (t *Table) recordFloors(ctx context.Context) {
	var witnessed witness
	for pause := sweepEvery; notify.Pause(ctx, pause) && !t.lost.Load(); {
		t.witnessNumbers(&witnessed)
		began, rested := time.Now(), time.Duration(0)
		var records []storelink.Item
		for i := range t.sections {
			if records = t.sweep(&t.sections[i], records); len(records) >= admission.BusyKeys {
				from := time.Now()
				full := len(records) - len(records)%admission.BusyKeys
				t.sendRecords(ctx, records[:full])
				records, rested = records[full:], rested+time.Since(from)
			}
		}
		took := time.Since(began)
		t.sendRecords(ctx, records)
		pause = max(sweepEvery-took, sweepRest*(took-rested))
	}
}

// sendRecords queues the updates of idle keys as bulk work.
func (t *Table) sendRecords(ctx context.Context, records []storelink.Item) {
	for len(records) > 0 && ctx.Err() == nil {
		piece, err := t.Throttle().Enter(ctx, len(records))
		if err != nil {
			return
		}
		err = t.cfg.Queue.SubmitPiece(piece, storelink.Prefetch, records[:piece.Keys])
		if err != nil {
			notify.Pause(ctx, storelink.RetryMax) // The queue is full of prefetches.
			continue
		}
		records = records[piece.Keys:]
	}
}

// sweep scans a section and appends an update for each idle key whose last number has yet to be
// persisted.
func (t *Table) sweep(sec *Section, records []storelink.Item) []storelink.Item {
	sec.floors.mu.Lock()
	defer sec.floors.mu.Unlock()
	was := &sec.floors.sweepResult
	epoch, taken := sec.Serving(), sec.Taken()
	if epoch == 0 {
		return records
	}
	if epoch != was.epoch {
		*was = sweepResult{epoch: epoch, unrecorded: true}
	}
	was.sending = slices.DeleteFunc(was.sending, func(r *floorRecord) bool { return r.ended.Load() })
	if len(was.sending) == 0 {
		was.sending = nil
	}
	if taken == was.taken && !was.unrecorded {
		return records
	}
	old := was.marks
	was.taken, was.unrecorded, was.marks = taken, false, make(map[arena.Shelf][]mark, len(old))
	for _, shelf := range t.sweptShelves(sec) {
		marks := old[shelf]
		in := t.cfg.Arena.Guard().Enter()
		shelf.Counters(func(place int, k terms.Key, cur terms.Seq) {
			marks = withPlace(marks, place)
			m, hash := &marks[place], markOf(k, cur)
			switch {
			case m.hash() != hash || m.age() == 0: // The key is new, or was used since the previous scan.
				*m = hash | 1
			case m.age() < markRecorded:
				if *m++; m.age() == markRecorded && cur > 0 {
					record := &floorRecord{sec: sec, epoch: epoch, key: k, cur: cur}
					records, was.sending = append(records, record), append(was.sending, record)
				}
			}
			was.unrecorded = was.unrecorded || m.age() != markRecorded
		})
		in.Exit()
		was.marks[shelf] = marks
	}
	return records
}

// floorRecord is the operation that persists an idle key's last number. It is sent as the smallest
// possible range reservation, so that stores of every version understand it.
type floorRecord struct {
	sec   *Section
	epoch terms.Epoch
	key   terms.Key
	cur   terms.Seq
	// ended is set once the operation is answered or skipped, and committed if it was applied.
	ended, committed atomic.Bool
}

// Fill implements storelink.Item. It skips a key that is being released, because the operation is
// sent as a range reservation and would reserve numbers for the key again.
func (r *floorRecord) Fill(op *state.Op) bool {
	sec := r.sec
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if !sec.servingAt(r.epoch) || sec.returning[r.key] != nil || !sec.t.Ranges().Has(r.key) {
		return false
	}
	defer sec.t.cfg.Arena.Guard().Enter().Exit()
	cell, ok := sec.t.cfg.Arena.Find(r.key)
	if !ok {
		return false
	}
	cur, bound, closed := cell.Load()
	*op = state.Op{Kind: state.OpReserve, Epoch: r.epoch, Key: r.key, Cur: cur, Step: 1}
	return bound != 0 && !closed && cur == r.cur
}

// Done implements storelink.Item.
func (r *floorRecord) Done(res state.OpResult, err error) {
	r.committed.Store(err == nil && res.Refusal == state.OK)
	r.ended.Store(true)
}
