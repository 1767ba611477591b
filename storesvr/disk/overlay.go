package disk

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// overlay holds the unflushed changes in memory. A change passes through these places, which are also
// the order in which a read searches them:
//
//	active    the table that is being written
//	frozen    immutable tables, which a checkpoint writes to the journal
//	runs      what the journal holds, apart from the running flush
//	flushing  what the running flush merges into the blocks
//
// Only the writer goroutine (writer.go) moves changes out of the last three. It replaces those slices
// and never modifies them, so a view can keep them.
type overlay struct {
	opts Options

	mu     sync.RWMutex
	active *table
	// These three lists hold the oldest changes first.
	frozen         []*table
	runs, flushing []*run

	// unsaved counts the writes since the last checkpoint was scheduled. A restart replays about as
	// many from the Raft log. savedRequests is the number of request IDs ever added at that time.
	unsaved       int
	savedRequests uint64
	// savedParcelBytes is the least size that the parcels have had since then.
	savedParcelBytes int
	// waiting counts the changed keys that were frozen since the last flush was scheduled, once per
	// table. It bounds both their memory and the journal that a restart has to read.
	waiting int
	// spread is the draw of Options.Spread for the next flush.
	spread float64
	// liveBytes is the size of the file's live data at the start, or before the last transaction of the
	// latest flush.
	liveBytes int
	// flushes counts the flushes that have been scheduled and have not ended. progress is that of the
	// running one, from 0 to 1.
	flushes  int
	progress float64
	// awaited counts the callers that wait for a flush.
	awaited int
	err     error
	// progressed is closed and replaced whenever the writer makes progress or fails.
	progressed chan struct{}

	wake chan struct{}
}

const (
	// checkpointWrites is the number of writes after which a checkpoint starts. It keeps the replay
	// short, and each transaction small enough not to delay the Raft log's.
	checkpointWrites = 56 << 10
	// checkpointParcelBytes is the least growth of the parcels that starts a checkpoint.
	checkpointParcelBytes = 32 << 20
	// frozenMax limits the frozen tables, because a lookup may have to search them all, and every
	// view adds one. Reaching the limit starts a checkpoint.
	frozenMax = 16
	// flushKeysMin is the default of Options.FlushKeys for a small file, if memory allows. A start
	// reads a journal of twice as many changes in a few seconds.
	flushKeysMin = 3 << 20
	// fileBytesPerKey scales that default with the file. Hashed names are scattered, so a flush
	// rewrites most of the file, and each change pays for at most this many bytes. A start verifies
	// the whole file, and reading the journal then takes about as long as that.
	fileBytesPerKey = 128
)

// written returns the newest change to a key's record. Its kind is recordUnchanged if there is none.
func (o *overlay) written(k terms.Key) recordChange {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.newestRecord(k)
}

// newestRecord searches the places of unflushed changes, newest first. The caller holds o.mu.
func (o *overlay) newestRecord(k terms.Key) recordChange {
	hash := hashOf(k)
	w := o.active.find(k, hash)
	for i := len(o.frozen) - 1; i >= 0 && w.kind == recordUnchanged; i-- {
		w = o.frozen[i].find(k, hash)
	}
	if w.kind != recordUnchanged {
		return w
	}
	return o.inRuns(k, hash, encodedChange.changesRecord).recordChange
}

func (o *overlay) writtenGaps(k terms.Key) ([]state.Gap, bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	gaps, ok := o.active.gaps[k]
	for i := len(o.frozen) - 1; i >= 0 && !ok; i-- {
		gaps, ok = o.frozen[i].gaps[k]
	}
	if ok {
		return gaps, true
	}
	if c := o.inRuns(k, hashOf(k), encodedChange.changesGaps); c.gaps != nil {
		return *c.gaps, true
	}
	return nil, false
}

// inRuns returns the newest wanted change to a key in the runs, or the zero change. The caller holds
// o.mu.
func (o *overlay) inRuns(k terms.Key, hash uint64, wanted func(encodedChange) bool) change {
	for _, runs := range [...][]*run{o.runs, o.flushing} {
		for _, r := range slices.Backward(runs) {
			if c := r.find(k, hash); c != nil && wanted(c) {
				return c.mustDecode()
			}
		}
	}
	return change{}
}

// Put changes a record in memory. A later Commit associates the change with a Raft index.
func (o *overlay) Put(k terms.Key, r state.Record) {
	o.mu.Lock()
	o.active.put(k, r)
	o.unsaved++
	o.mu.Unlock()
}

// PutGaps replaces a key's gaps in memory, and retains g. If the key has no record, the caller must
// add one before the next Commit.
func (o *overlay) PutGaps(k terms.Key, g []state.Gap) {
	o.mu.Lock()
	o.active.putGaps(k, g)
	o.unsaved++
	o.mu.Unlock()
}

// Delete removes a key and its gaps in memory.
func (o *overlay) Delete(k terms.Key) {
	o.mu.Lock()
	o.active.delete(k)
	o.unsaved++
	o.mu.Unlock()
}

// Dirty is the number of unflushed changes. A key may count several times.
func (o *overlay) Dirty() int {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.active.len() + keysOf(o.frozen) + countOf(o.runs) + countOf(o.flushing)
}

// LiveBytes estimates the size of the flushed state.
func (o *overlay) LiveBytes() int {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.liveBytes
}

func keysOf(tables []*table) (n int) {
	for _, t := range tables {
		n += t.len()
	}
	return n
}

// savable returns the frozen tables up to the end of the last complete Raft entry. The caller holds
// o.mu.
func (o *overlay) savable() []*table {
	for i := len(o.frozen); i > 0; i-- {
		if o.frozen[i-1].head != nil {
			return o.frozen[:i]
		}
	}
	return nil
}

// flushKeys returns the least number of changes that starts a flush. The caller holds o.mu.
func (o *overlay) flushKeys() int {
	if o.opts.FlushKeys > 0 {
		return o.opts.FlushKeys
	}
	return max(1, min(o.opts.HardKeys/4, max(flushKeysMin, o.liveBytes/fileBytesPerKey)))
}

// checkpointAt returns the number of writes that starts a checkpoint. The caller holds o.mu.
func (o *overlay) checkpointAt() int {
	return cmp.Or(o.opts.CheckpointWrites, min(checkpointWrites, (o.flushKeys()+1)/2))
}

// backlog returns the changes that wait for the next flush, as a fraction of their limit. Writers block
// at 1. The limit rises as the running flush progresses, which avoids one long stall. The caller holds
// o.mu.
func (o *overlay) backlog() float64 {
	if o.flushes == 0 {
		return 0
	}
	return float64(o.waiting+o.active.len()) / (float64(o.opts.HardKeys) / 2 * (1 + 3*o.progress) / 4)
}

// mustWait reports whether writers must wait for the disk. The caller holds o.mu.
func (o *overlay) mustWait() bool {
	checkpointIsLate := len(o.savable()) > 0 && o.active.len() >= 2*checkpointWrites
	return checkpointIsLate || o.backlog() >= 1
}

// schedule starts a flush or a checkpoint if one is due. It must be called between two Raft entries.
// The caller holds o.mu.
func (o *overlay) schedule(index uint64, meta *state.Meta) {
	flushAt := int(float64(o.flushKeys()) * (1 + o.spread))
	if o.flushes == 0 && o.waiting+o.active.len() >= flushAt {
		o.freezeForFlush(index, meta)
		return
	}
	// Request IDs that migrate in change no key, but they have to be replayed too. Reading ahead
	// fills the active table without any write.
	requests := meta.Requests.End() + meta.Generated.End()
	writes := max(o.unsaved, o.active.len(), int(requests-min(requests, o.savedRequests)))
	grown := o.parcelsHaveGrown(parcels(meta.Parcels).bytes())
	if len(o.savable()) == 0 && (writes >= o.checkpointAt() || len(o.frozen) >= frozenMax || grown) {
		o.freeze(headOf(index, meta))
	}
}

// parcelsHaveGrown reports whether the parcels need a checkpoint. They change no key, and in a stop
// of the Set they grow to all counters. A transaction needs twice the memory of what it writes, so it
// must not be left to write them all. The caller holds o.mu.
func (o *overlay) parcelsHaveGrown(size int) bool {
	o.savedParcelBytes = min(o.savedParcelBytes, size)
	// Each checkpoint also reads the saved parcels, so the steps grow with them.
	return size-o.savedParcelBytes >= max(checkpointParcelBytes, size/8)
}

// head holds the data that a checkpoint writes in addition to the changed keys.
type head struct {
	// encoded is the applied index and the metadata, in the format of format.EncodeHead.
	encoded  []byte
	requests *requestLogs
	parcels  parcels
	// flushes counts the requests to flush once this checkpoint is written.
	flushes int
}

func headOf(index uint64, meta *state.Meta) *head {
	return &head{encoded: format.EncodeStoredHead(index, meta), requests: requestLogsOf(meta), parcels: maps.Clone(meta.Parcels)}
}

// freeze makes the active table immutable and starts a new one. It also schedules a checkpoint, unless
// the argument is nil. The caller holds o.mu.
func (o *overlay) freeze(head *head) {
	o.active.head = head
	o.waiting += o.active.len()
	o.frozen = append(slices.Clip(o.frozen), o.active)
	o.active = newTable(min(o.active.len(), checkpointWrites) * 9 / 8) // the next one probably fills alike
	if head != nil {
		o.unsaved, o.savedRequests = 0, head.requests.requests.End()+head.requests.generated.End()
		o.savedParcelBytes = head.parcels.bytes()
		notify.Ring(o.wake)
	}
}

// freezeForFlush schedules a checkpoint, and then a flush of all changes. The caller holds o.mu.
func (o *overlay) freezeForFlush(index uint64, meta *state.Meta) {
	head := headOf(index, meta)
	head.flushes = 1
	o.freeze(head)
	o.flushes++
	o.waiting, o.spread = 0, o.opts.Spread()
}

// signal wakes all goroutines that wait for the writer. The caller holds o.mu.
func (o *overlay) signal() {
	close(o.progressed)
	o.progressed = make(chan struct{})
}
