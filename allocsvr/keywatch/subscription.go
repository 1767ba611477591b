package keywatch

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// A subscription sends a change at once. If the node is busy, or the subscriber has chosen an interval,
	// it then collects further ones for that time.
	intervalDefault = 10 * time.Millisecond
	intervalMax     = 10 * time.Second
	// heartbeat is the time between the empty messages of an idle stream. A stream that has a position moves
	// cheaply, so it gets them more often, and its subscriber leaves a silent node sooner.
	heartbeat             = time.Second
	heartbeatWithPosition = heartbeat / 2
	// An edit with at most joinKeysMax keys is taken for joins, whose reads go ahead of the others.
	joinKeysMax = 64
	// messageKeys limits the keys of a message, and of a call of Source.Peek.
	messageKeys = 2048
	// A key that is moving is read up to movingReadsMax times, so that its failure can name the next owner.
	movingPause    = 20 * time.Millisecond
	movingReadsMax = 25
)

// Subscriber is a stream with the terms on which it is served.
type Subscriber struct {
	// Context ends with the stream, and Send takes its messages.
	Context context.Context
	Send    func(*seqpb.KeyValues) error
	// Account is charged for the keys.
	Account Account
	// Edits changes the keys. It is nil if they are fixed.
	Edits <-chan Edit
	// Resumable is nil unless the subscriber wants positions.
	Resumable *Resumable
}

// Edit is a request on an editable stream.
type Edit struct {
	// Remove lists the indexes of keys. Those that are not watched are ignored.
	Remove []uint32
	// Add lists the keys that take the next indexes.
	Add []NewKey
	// Resumed and ResumeDone are described in seqpb.WatchKeysRequest.
	Resumed, ResumeDone bool
}

// NewKey is a key to watch, or the reason why it was refused.
type NewKey struct {
	Key     terms.Key
	Failure *status.Failure
}

var errIndexesUsedUp = status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this stream has used up its indices: open a new one")

// A watcher is one key of one subscription. It is either idle at its entry, or on its way through
// subscription.woken.
type watcher struct {
	sub   *subscription
	entry *entry
	// prev and next link the watcher into the list that it is in, whose lock guards them.
	prev, next *watcher
	// value is the last one sent. Before the first, it is the highest that the watcher has seen.
	value terms.Seq
	index uint32
	// invalidations is the entry's count when the last read began.
	invalidations uint32
	// round counts the watcher's own invalidations, and readRound is its value when the reader last took the key.
	// Both change under subscription.mu. stale is set until a read of the latest round has ended.
	round, readRound uint32
	stale            bool

	idle bool // guarded by the shard's lock
	// queued is set while the key waits for the reader. gone is set once it has left the index. Both
	// change under subscription.mu.
	queued, gone bool

	// told is set once a value was sent. hurried is set if the first read has been given priority.
	told, hurried bool
	movingReads   uint8
}

// A subscription serves one stream, in the goroutine of its call.
type subscription struct {
	x        *Index
	to       Subscriber
	interval time.Duration
	// alwaysRests is set if the subscriber has chosen the interval.
	alwaysRests bool
	wake        chan struct{}

	watchers map[uint32]*watcher
	// added counts the keys that were given an index, and edits the edits that were applied.
	added, edits uint64
	// toRead lists the keys whose read has not begun, and moving those that are read again at movingDue.
	toRead, moving []*watcher
	movingDue      time.Time
	// message is the next to be sent. owed is set if it must be sent even if it is empty.
	message *seqpb.KeyValues
	owed    bool
	// sentAt is when the last message was accepted, and blocked is how long that took.
	sentAt  time.Time
	blocked time.Duration
	// restEnds is the end of the interval that follows the last value sent. resting is set during a pass
	// that began within it. Such a pass sends only the first values of an edit, and does not extend the
	// interval, or frequent edits would hold back all changes.
	restEnds time.Time
	resting  bool
	// err is the error of the first Send that failed.
	err error

	heartbeat time.Duration
	// stale counts the watchers that are stale.
	stale int
	// replay is nil unless the stream is resuming.
	replay *replay
	// positionDue is set from the end of a replay until the next position, which tells the subscriber of it.
	positionDue bool
	// leaving is Resumable.Leaving until the subscriber has been told.
	leaving <-chan struct{}

	mu sync.Mutex
	// woken lists the watchers whose entries have changed.
	woken *watcher
	readQueue
}

// Subscribe sends the keys' values and then their changes, until the stream ends. If the keys are fixed,
// it also returns once all of them have failed. An interval of 0 selects the default.
func (x *Index) Subscribe(keys []terms.Key, intervalMS uint32, to Subscriber) error {
	s := &subscription{
		x: x, to: to, interval: intervalDefault, heartbeat: heartbeat, wake: make(chan struct{}, 1),
		watchers: make(map[uint32]*watcher, len(keys)), message: &seqpb.KeyValues{}, sentAt: time.Now(),
	}
	if intervalMS != 0 {
		s.interval = min(time.Duration(intervalMS)*time.Millisecond, intervalMax)
		s.alwaysRests = true
	}
	if refusal := to.Account.Take(len(keys)); refusal != nil {
		return refusal
	}
	defer s.close()
	for _, k := range keys {
		s.toRead = append(s.toRead, s.add(k))
	}
	if r := to.Resumable; r != nil {
		s.leaving = r.Leaving
		if r.From != nil {
			s.startReplay(r.From)
		}
	}
	return s.run()
}

func (s *subscription) close() {
	s.stopReplay()
	for _, w := range s.watchers {
		s.remove(w)
	}
}

func (s *subscription) run() error {
	timer := time.NewTimer(heartbeat)
	defer timer.Stop()
	for {
		s.resting = time.Now().Before(s.restEnds)
		s.checkReplay()
		var position *seqpb.WatchPosition
		if !s.resting {
			position = s.nextPosition()
			s.collect()
		}
		s.beginReads()
		s.owed = s.owed || time.Since(s.sentAt) >= s.heartbeat
		if position != nil && s.stale == 0 && (s.hasNews() || s.positionDue) {
			s.message.Position, s.heartbeat = position, heartbeatWithPosition
			s.owed, s.positionDue = true, false
		}
		s.flush()
		if s.err != nil || (s.to.Edits == nil && len(s.watchers) == 0) {
			return s.err
		}
		if err := s.sleep(timer); err != nil {
			return err
		}
	}
}

// sleep returns when there may be something to send or to read.
func (s *subscription) sleep(timer *time.Timer) error {
	wake, wait := s.wake, s.heartbeat-time.Since(s.sentAt)
	if rest := time.Until(s.restEnds); rest > 0 {
		wake, wait = nil, min(wait, rest)
	} else if len(s.moving) > 0 {
		wait = min(wait, time.Until(s.movingDue))
	}
	edits := s.to.Edits
	if s.awaitsFeed() {
		edits, wait = nil, min(wait, replayPause)
	}
	// The first message must answer the first edit, or the subscriber takes the stream for a fixed one.
	var pages <-chan *seqpb.FeedPage
	var leaving <-chan struct{}
	if s.edits > 0 {
		leaving = s.leaving
		if s.replay != nil {
			pages = s.replay.pages
		}
	}
	timer.Reset(wait)
	select {
	case <-timer.C:
	case <-wake:
	case page := <-pages:
		return s.replayPage(page)
	case <-leaving:
		s.leaving = nil
		s.message.Leaving, s.owed = true, true
	case edit := <-edits:
		return s.apply(edit)
	case <-s.to.Context.Done():
		return s.to.Context.Err()
	case <-s.x.closed.Done():
		return s.x.closed.Err()
	}
	return nil
}

func (s *subscription) apply(edit Edit) error {
	if s.added+uint64(len(edit.Add)) > math.MaxUint32 {
		return errIndexesUsedUp
	}
	for _, index := range edit.Remove {
		if w := s.watchers[index]; w != nil {
			s.remove(w)
		}
	}
	s.edits++
	s.owed = true
	for _, k := range edit.Add {
		refusal := k.Failure
		if refusal == nil {
			refusal = s.to.Account.Take(1)
		}
		switch {
		case refusal != nil:
			s.putFailure(uint32(s.added), refusal)
			s.added++
		case edit.Resumed && s.replay != nil:
			s.resume(s.add(k.Key))
		default:
			w := s.add(k.Key)
			w.hurried = len(edit.Add) <= joinKeysMax
			s.toRead = append(s.toRead, w)
		}
	}
	if r := s.replay; r != nil && edit.ResumeDone {
		r.allJoined, r.joinedAt = true, s.x.progress.reporting.Load()
	}
	return nil
}

// add starts to watch a key that the account has been charged for.
func (s *subscription) add(k terms.Key) *watcher {
	w := &watcher{sub: s, index: uint32(s.added)}
	s.added++
	s.watchers[w.index] = w
	s.x.join(k, w)
	return w
}

func (s *subscription) remove(w *watcher) {
	delete(s.watchers, w.index)
	s.clearStale(w)
	s.x.leave(w)
	s.to.Account.Release(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	w.gone = true
}

// push takes a watcher whose entry has changed. The caller holds the lock of its shard.
func (s *subscription) push(w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.woken == nil {
		notify.Ring(s.wake)
	}
	w.next, s.woken = s.woken, w
}

// collect handles the changes and the results of reads that have arrived.
func (s *subscription) collect() {
	s.mu.Lock()
	woken, results := s.woken, s.results
	s.woken, s.results = nil, nil
	s.mu.Unlock()
	for woken != nil {
		w := woken
		woken = w.next
		if !w.gone {
			s.changed(w)
		}
	}
	for i := range results {
		s.endRead(results[i].watcher, results[i].round, &results[i].Read)
	}
	if len(s.moving) > 0 && !time.Now().Before(s.movingDue) {
		s.toRead, s.moving = append(s.toRead, s.moving...), nil
	}
}

func (s *subscription) changed(w *watcher) {
	value, invalidations := s.x.rejoin(w)
	switch {
	case value <= w.value:
	case w.told:
		s.putValue(w, value)
	default:
		// The change may be older than the watch, so it cannot be the first value. But a key that is in use
		// should not wait behind a million idle ones.
		w.value = value
		s.hurry(w)
	}
	if invalidations != w.invalidations { // A read that is in flight may be too early.
		w.invalidations = invalidations
		s.invalidate(w)
	}
}

// beginReads reads the keys that are in memory, and queues the others for the reader.
func (s *subscription) beginReads() {
	for part := range slices.Chunk(s.toRead, messageKeys) {
		reads := readsOf(part)
		s.x.cfg.Source.Peek(reads)
		var unread []*watcher
		for i, w := range part {
			if reads[i].Outcome == NeedsStores {
				unread = append(unread, w)
			} else {
				s.endRead(w, w.round, &reads[i])
			}
		}
		s.enqueue(unread)
	}
	s.toRead = nil
}

func readsOf(watchers []*watcher) []Read {
	reads := make([]Read, len(watchers))
	for i, w := range watchers {
		reads[i].Key = w.entry.key
	}
	return reads
}

func (s *subscription) endRead(w *watcher, round uint32, r *Read) {
	switch {
	case w.gone:
	case r.Outcome == Found:
		w.movingReads = 0
		if round == w.round {
			s.clearStale(w)
		}
		// Changes that came before the first value have been seen, but not sent.
		if !w.told || r.Value > w.value {
			s.putValue(w, max(w.value, r.Value))
		}
	case r.Outcome == Moving && w.movingReads < movingReadsMax:
		w.movingReads++
		if len(s.moving) == 0 {
			s.movingDue = time.Now().Add(movingPause)
		}
		s.moving = append(s.moving, w)
	default:
		s.remove(w)
		s.putFailure(w.index, r.Failure)
	}
}

func (s *subscription) putValue(w *watcher, value terms.Seq) {
	w.told, w.value = true, value
	s.message.Index = append(s.message.Index, w.index)
	s.message.Current = append(s.message.Current, uint64(value))
	s.flushIfFull()
}

func (s *subscription) putFailure(index uint32, why *status.Failure) {
	s.message.Failures = append(s.message.Failures, why.At(int(index)))
	s.flushIfFull()
}

func (s *subscription) keysInMessage() int {
	return len(s.message.Index) + len(s.message.Failures) + changefeed.Len(s.message)
}

func (s *subscription) hasNews() bool { return s.owed || s.keysInMessage() > 0 }

func (s *subscription) flushIfFull() {
	if s.keysInMessage() >= messageKeys {
		s.flush()
	}
}

// flush sends the message, unless it says nothing. It blocks while the subscriber is slow.
func (s *subscription) flush() {
	m := s.message
	if !s.hasNews() {
		return
	}
	s.message, s.owed = &seqpb.KeyValues{}, false
	if s.err != nil {
		return
	}
	values := len(m.Index)
	m.Edits, m.Missed = s.edits, uint32(min(s.blocked/s.interval, math.MaxUint32))
	began := time.Now()
	s.err = s.to.Send(m)
	s.sentAt = time.Now()
	s.blocked = s.sentAt.Sub(began)
	if values > 0 && !s.resting && (s.alwaysRests || s.x.pace.Count(values)) {
		s.restEnds = s.sentAt.Add(s.interval)
	}
}
