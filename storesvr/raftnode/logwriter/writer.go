package logwriter

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// These are the keys under which hashicorp/raft stores its term and vote. It sets them in this order.
const (
	keyTerm      = "CurrentTerm"
	keyVoteTerm  = "LastVoteTerm"
	keyCandidate = "LastVoteCand"
)

const (
	// pendingMax limits the entries that wait for the disk. At the limit, StoreLogs waits too.
	pendingMax = 1024
	// probeAfter is how long the log may be idle before a write tests the disk.
	probeAfter = 5 * time.Second
)

// ErrStopped is the result of a write or a wait that Writer.Stop has ended.
var ErrStopped = errors.New("the raft log is closing")

// errNoVoteTerm prevents a vote from being stored under an earlier term, which would allow a second one.
var errNoVoteTerm = errors.New("raft stores a candidate before the term of its vote")

// Config configures a Writer. All fields are required.
type Config struct {
	// Log and Stable write synchronously. They must stop the node when a write fails.
	Log    raft.LogStore
	Stable raft.StableStore
	// Stage sets a number of Stable, which becomes durable with the next append or Set.
	Stage func(key []byte, value uint64) error
	// Leads reports whether this node is the leader of a term, and Follows whether it is a follower.
	Leads   func(term uint64) bool
	Follows func() bool
	// Members returns the members of the newest configuration.
	Members func() []raft.Server
	// Voting is called before a vote is written.
	Voting func()
	// VoteTook is told how long this node took to write a vote, or a peer to answer a request for one.
	VoteTook func(time.Duration)
}

// Writer is the log store and the stable store of Raft. Run must be running while the node may lead.
type Writer struct {
	// Disk and Followers hold the measurements, and Overlap the decision whether commits overlap.
	Disk      *Disk
	Followers Followers
	Overlap   Overlap

	cfg Config
	// turn is held during each write. It is a channel so that a stop can end the wait for a hung disk.
	turn chan struct{}
	// queued wakes Run. written is signaled after each write.
	queued  chan struct{}
	written *notify.Signal
	// ended is set by Stop, or by the first write that fails.
	ended *notify.Failure
	// voting is set while a vote waits for the disk.
	voting atomic.Bool

	mu sync.Mutex
	// pending holds the entries that follow the durable log, in order.
	pending []*raft.Log
	// term is the highest term that the node has seen, and storedTerm the highest one on disk.
	term, storedTerm uint64
	// voteTerm is the term of the vote that Raft is about to store, or 0.
	voteTerm uint64
}

var (
	_ raft.LogStore    = (*Writer)(nil)
	_ raft.StableStore = (*Writer)(nil)
)

// New returns a Writer on the given stores.
func New(cfg Config) (*Writer, error) {
	term, err := cfg.Stable.GetUint64([]byte(keyTerm))
	if err != nil && err.Error() != "not found" { // Raft's stores report a missing value by this text.
		return nil, fmt.Errorf("read the raft term: %w", err)
	}
	w := &Writer{
		cfg: cfg, Disk: newDisk(), turn: make(chan struct{}, 1), queued: make(chan struct{}, 1),
		written: notify.NewSignal(), ended: notify.NewFailure(), term: term, storedTerm: term,
	}
	w.Followers.writer, w.Overlap.writer = w, w
	return w, nil
}

// Run writes the pending entries and tests an idle disk, until Stop is called or a write fails.
func (w *Writer) Run() {
	idle := time.NewTimer(probeAfter)
	defer idle.Stop()
	for {
		select {
		case <-w.ended.Done():
			return
		case <-w.queued:
			_ = w.flush() // an error ends the Writer
		case <-idle.C:
			if w.Disk.idleFor() >= probeAfter {
				_ = w.write(w.cfg.Log.StoreLogs)
			}
			idle.Reset(probeAfter - w.Disk.idleFor())
		}
	}
}

// Stop ends all waits, and refuses further writes. Pending entries are dropped, as in a crash.
func (w *Writer) Stop() { w.ended.Set(ErrStopped) }

// StoreLog stores a single entry.
func (w *Writer) StoreLog(entry *raft.Log) error { return w.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries. They are durable when it returns, unless this node replicates them.
func (w *Writer) StoreLogs(entries []*raft.Log) error {
	if err := w.ended.Err(); err != nil {
		return err
	}
	w.mu.Lock()
	inBackground := w.mayWriteInBackground(entries)
	w.pending = append(w.pending, entries...)
	w.mu.Unlock()
	if !inBackground {
		return w.flush()
	}
	notify.Ring(w.queued)
	return nil
}

// mayWriteInBackground implements rules 2 and 4. The caller must hold w.mu.
func (w *Writer) mayWriteInBackground(entries []*raft.Log) bool {
	if len(entries) == 0 || len(w.pending) >= pendingMax {
		return false
	}
	term := entries[0].Term
	if term != w.term || term != w.storedTerm || !w.cfg.Leads(term) || voters(w.cfg.Members()) < 2 {
		return false
	}
	return !slices.ContainsFunc(entries, leavesSoleVoter)
}

func leavesSoleVoter(entry *raft.Log) bool {
	return entry.Type == raft.LogConfiguration && voters(raft.DecodeConfiguration(entry.Data).Servers) < 2
}

func voters(members []raft.Server) (n int) {
	for _, m := range members {
		if m.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}

// GetLog reads an entry, which may be pending.
func (w *Writer) GetLog(index uint64, entry *raft.Log) error {
	w.mu.Lock()
	i := slices.IndexFunc(w.pending, func(e *raft.Log) bool { return e.Index == index })
	if i >= 0 {
		*entry = *w.pending[i]
	}
	w.mu.Unlock()
	if i >= 0 {
		return nil
	}
	return w.cfg.Log.GetLog(index, entry)
}

// FirstIndex is 0 if the durable log is empty. A log with pending entries is not.
func (w *Writer) FirstIndex() (uint64, error) { return w.cfg.Log.FirstIndex() }

// LastIndex includes the pending entries.
func (w *Writer) LastIndex() (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.pending); n > 0 {
		return w.pending[n-1].Index, nil
	}
	return w.cfg.Log.LastIndex()
}

// DeleteRange writes the pending entries, and then deletes a range. Appends continue during a
// compaction.
func (w *Writer) DeleteRange(from, to uint64) error {
	if err := w.flush(); err != nil {
		return err
	}
	return w.cfg.Log.DeleteRange(from, to)
}

// SetUint64 notes the current term or the term of a vote, without a write.
func (w *Writer) SetUint64(key []byte, value uint64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch string(key) {
	case keyTerm:
		w.term = max(w.term, value)
	case keyVoteTerm:
		w.voteTerm = value
	default:
		return errUnknownKey(key)
	}
	return nil
}

// Set writes a vote, together with its term and the current term.
func (w *Writer) Set(key, candidate []byte) error {
	if string(key) != keyCandidate {
		return errUnknownKey(key)
	}
	w.mu.Lock()
	voteTerm := w.voteTerm
	w.voteTerm = 0
	w.mu.Unlock()
	if voteTerm == 0 {
		return errNoVoteTerm
	}
	w.cfg.Voting()
	w.voting.Store(true)
	defer w.voting.Store(false)
	defer w.timeVote(time.Now())
	return w.write(func(entries []*raft.Log) error {
		if len(entries) > 0 {
			if err := w.cfg.Log.StoreLogs(entries); err != nil {
				return err
			}
		}
		if err := w.cfg.Stage([]byte(keyVoteTerm), voteTerm); err != nil {
			return err
		}
		return w.cfg.Stable.Set(key, candidate)
	})
}

func (w *Writer) timeVote(began time.Time) { w.cfg.VoteTook(time.Since(began)) }

// errUnknownKey reports a version of the library whose writes this package does not know.
func errUnknownKey(key []byte) error { return fmt.Errorf("raft stores the unknown value %q", key) }

// Get returns the stored candidate.
func (w *Writer) Get(key []byte) ([]byte, error) { return w.cfg.Stable.Get(key) }

// GetUint64 returns the current term, or the term of the stored vote.
func (w *Writer) GetUint64(key []byte) (uint64, error) {
	if string(key) != keyTerm {
		return w.cfg.Stable.GetUint64(key)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.term, nil
}

// storeTerm returns once the given term or a later one is durable; see rule 4.
func (w *Writer) storeTerm(term uint64) error {
	w.mu.Lock()
	stored := term <= w.storedTerm
	w.term = max(w.term, term)
	w.mu.Unlock()
	if stored {
		return nil
	}
	return w.flush()
}

// flush returns once the pending entries and the term are durable.
func (w *Writer) flush() error { return w.inTurn(w.cfg.Log.StoreLogs, false) }

// write is like flush, but always calls store, which must make at least one write.
func (w *Writer) write(store func(pending []*raft.Log) error) error { return w.inTurn(store, true) }

func (w *Writer) inTurn(store func(pending []*raft.Log) error, always bool) error {
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-w.ended.Done():
	}
	if err := w.ended.Err(); err != nil {
		return err
	}
	w.mu.Lock()
	entries, term, newTerm := slices.Clone(w.pending), w.term, w.term > w.storedTerm
	w.mu.Unlock()
	if len(entries) == 0 && !newTerm && !always {
		return nil
	}

	w.Disk.begin()
	var err error
	if newTerm {
		err = w.cfg.Stage([]byte(keyTerm), term)
	}
	if err == nil {
		err = store(entries)
	}
	w.Disk.end()
	if err != nil {
		w.ended.Set(err)
		return err
	}

	w.mu.Lock()
	w.pending, w.storedTerm = slices.Delete(w.pending, 0, len(entries)), term
	w.mu.Unlock()
	w.written.Give()
	return nil
}

// isDurable reports whether no entry up to index is pending.
func (w *Writer) isDurable(index uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.pending) == 0 || w.pending[0].Index > index
}

// awaitDurable waits until no entry up to index is pending. It fails if cancel is closed first.
func (w *Writer) awaitDurable(index uint64, cancel <-chan struct{}) error {
	for {
		written := w.written.Wait()
		if w.isDurable(index) {
			return nil
		}
		select {
		case <-written:
		case <-w.ended.Done():
			return w.ended.Err()
		case <-cancel:
			return ErrStopped
		}
	}
}
