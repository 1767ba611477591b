package sections

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// After a machine loss, a key's reported gap starts at the last number that the stores have
// persisted. Allocations from memory do not update that number. To keep gaps small, a background
// goroutine periodically scans the arena and persists the last number of each idle key. The key
// stays in memory. A missed update only widens a reported gap.
const (
	// With these values, a key's last number is persisted 6 to 9 s after its last use.
	sweepEvery  = 3 * time.Second
	quietSweeps = 2
	// After a slow scan, pause for this multiple of the scan's duration.
	sweepRest = 30
	// Updates are queued in groups of recordsMax, with a pause after each group. A larger group
	// would slow down the client calls in the same Raft commit.
	recordsMax  = 500
	recordPause = 20 * time.Millisecond
)

// mark detects idle keys. Its upper 14 bits are a hash of a key and its counter, and its lower 2
// bits count how many scans in a row found the same hash.
type mark uint16

const (
	markAge      mark = 3
	markRecorded mark = quietSweeps + 1
)

func markOf(k terms.Key, cur terms.Seq) mark {
	return mark((k.Hi*0x9e3779b97f4a7c15)>>32+uint64(cur)) << 2
}

type sweptSection struct {
	epoch terms.Epoch
	// The results of the previous scan: how many numbers the section had issued, and whether any
	// key's counter still had to be persisted.
	taken      uint64
	unrecorded bool
	marks      map[arena.Shelf][]mark
}

// recordFloors persists the last numbers of idle keys until ctx ends.
func (t *Table) recordFloors(ctx context.Context) {
	swept := make([]sweptSection, len(t.sections))
	for pause := sweepEvery; notify.Pause(ctx, pause) && !t.lost.Load(); {
		began, rested := time.Now(), time.Duration(0)
		var records []storelink.Item
		for i := range t.sections {
			if records = t.sweep(&t.sections[i], &swept[i], records); len(records) >= recordsMax {
				from := time.Now()
				full := len(records) - len(records)%recordsMax
				t.sendRecords(ctx, records[:full])
				records, rested = records[full:], rested+time.Since(from)
			}
		}
		took := time.Since(began)
		t.sendRecords(ctx, records)
		pause = max(sweepEvery-took, sweepRest*(took-rested))
	}
}

// sendRecords queues the updates of idle keys at a limited rate, and waits while the queue has a backlog.
func (t *Table) sendRecords(ctx context.Context, records []storelink.Item) {
	for len(records) > 0 {
		n := min(len(records), recordsMax)
		if t.cfg.Queue.Stats().Queued < storelink.DefaultBatchOps && t.cfg.Queue.Submit(storelink.Prefetch, records[:n]...) == nil {
			records = records[n:]
		}
		if !notify.Pause(ctx, recordPause) {
			return
		}
	}
}

// sweep scans a section and appends an update for each idle key whose last number has yet to be
// persisted.
func (t *Table) sweep(sec *Section, was *sweptSection, records []storelink.Item) []storelink.Item {
	epoch, taken := sec.Serving(), sec.Taken()
	if epoch != was.epoch {
		*was = sweptSection{epoch: epoch, taken: was.taken, unrecorded: true}
	}
	if epoch == 0 || taken == was.taken && !was.unrecorded {
		return records
	}
	old := was.marks
	was.taken, was.unrecorded, was.marks = taken, false, make(map[arena.Shelf][]mark, len(old))
	for _, shelf := range t.cfg.Arena.Shelves(sec.no) {
		marks := old[shelf]
		in := t.cfg.Arena.Guard().Enter()
		shelf.Counters(func(place int, k terms.Key, cur terms.Seq) {
			marks = append(marks, make([]mark, max(0, place+1-len(marks)))...)
			m, now := &marks[place], markOf(k, cur)
			switch {
			case *m&^markAge != now || *m&markAge == 0:
				*m = now | 1
			case *m&markAge < markRecorded:
				if *m++; *m&markAge == markRecorded && cur > 0 {
					records = append(records, &floorRecord{sec, epoch, k, cur})
				}
			}
			was.unrecorded = was.unrecorded || *m&markAge != markRecorded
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
	*op = state.Op{Kind: state.OpExtend, Epoch: r.epoch, Key: r.key, Cur: cur, Step: 1}
	return bound != 0 && !closed && cur == r.cur
}

// Done implements storelink.Item. The result is ignored.
func (*floorRecord) Done(state.OpResult, error) {}
