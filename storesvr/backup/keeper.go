package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/backoff"
	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// KeeperConfig configures a Keeper.
type KeeperConfig struct {
	// Dir is the backup directory; if it is empty, no backups are made. Every is the interval
	// between scheduled backups. Keep is how many of them are retained, and how many triggered ones.
	Dir   string
	Every time.Duration
	Keep  int
	// Set and Node identify the store that is backed up.
	Set, Node string
	Logger    *zap.Logger
	// CheckRoom, if not nil, returns an error if that many more bytes in Dir would take space that the store needs.
	CheckRoom func(bytes uint64) error
}

// Keeper writes scheduled backups of a running store. The backup directory may be a network share that hangs, so only
// Load, Run and GiveWay touch it.
type Keeper struct {
	cfg  KeeperConfig
	from Replica
	// when a postponed backup was last logged
	postponed time.Time
	// path of the backup that GiveWay last found damaged
	damaged string
	// These are the header and path of the newest backup that existed when this process started. They are
	// constant once loaded is set.
	inherited     Heading
	inheritedFile string
	loaded        atomic.Bool
	failures      atomic.Uint64

	mu       sync.Mutex
	firstDue time.Time // when the Set was first seen in service
	newest   time.Time
	file     string // path of the newest backup
	covers   state.Coverage
	// lost says why the newest backup cannot be found, or is empty.
	lost string
	// asked is when the unanswered look at the directory began, or zero.
	asked   time.Time
	failure string
}

// NewKeeper returns a Keeper. Call Run to start making backups.
func NewKeeper(cfg KeeperConfig, from Replica) *Keeper {
	k := &Keeper{cfg: cfg, from: from}
	k.loaded.Store(cfg.Dir == "")
	return k
}

// Loaded reports whether Load has finished. NewerThan finds no backup before that.
func (k *Keeper) Loaded() bool { return k.loaded.Load() }

// NewerThan returns the path of a backup that is newer than st, which means that the stores have
// lost data, or "" if there is none. It considers only the newest backup found at startup, and only
// until the next backup, restore or reopen. st must include every committed entry.
func (k *Keeper) NewerThan(st *state.State) string {
	if !k.Loaded() {
		return ""
	}
	h := &k.inherited
	saved := status.Progress{BootstrapID: h.Covers.BootstrapID, Floor: uint64(h.Covers.Floor), Applied: h.Applied}
	own := status.Progress{BootstrapID: st.Genesis.BootstrapID, Floor: uint64(st.Untouched), Applied: st.Applied}
	if h.Covers == k.Covers() && saved.NewerThan(own) {
		return k.inheritedFile
	}
	return ""
}

// Every returns the interval between backups, or 0 if backups are disabled.
func (k *Keeper) Every() time.Duration {
	if k.cfg.Dir == "" {
		return 0
	}
	return k.cfg.Every
}

// Newest returns the time of the newest backup, and a description of the current problem, if any.
// The problem is a directory that hangs, a failed attempt, a deleted backup file, or an overdue first backup.
func (k *Keeper) Newest() (made time.Time, failure string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.newest, cmp.Or(k.hang(), k.failure, k.lost, k.firstOverdue())
}

// firstOverdue returns an error message if the first backup is still missing after about two backup
// intervals. The caller holds k.mu.
func (k *Keeper) firstOverdue() string {
	if waited := time.Since(k.firstDue); k.newest.IsZero() && !k.firstDue.IsZero() && waited > 2*k.cfg.Every+time.Minute {
		return fmt.Sprintf("the first backup has not completed after %v", waited.Round(time.Second))
	}
	return ""
}

// Failures counts the attempts that failed.
func (k *Keeper) Failures() uint64 { return k.failures.Load() }

// Covers returns the Set's counter growth up to the newest backup, or zero if there is no backup.
func (k *Keeper) Covers() state.Coverage {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.lost != "" {
		return state.Coverage{}
	}
	return k.covers
}

const (
	retryAfter = time.Minute
	// coveragePoll is how often the Keeper checks whether a new backup is needed. It must be at
	// least one second, so that the timestamps in the backups' file names differ.
	coveragePoll = time.Second
	// restFactor is the minimum pause before an unscheduled backup, as a multiple of the last
	// backup's duration. It limits the load during a long import or migration.
	restFactor = 10
)

// Run makes a backup at every interval. It makes one sooner if the newest backup has been deleted
// or is too old to restore safely.
func (k *Keeper) Run(ctx context.Context) {
	if k.Every() == 0 {
		return
	}
	k.Load()
	defer notify.Background(ctx, k.watchDir)()
	failures := 0
	for rest := time.Duration(0); k.awaitDue(ctx, rest); {
		began := time.Now()
		err := k.write(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			rest, failures = restFactor*time.Since(began), 0
			continue
		}
		k.noteFailure(err)
		rest = backoff.Policy{First: 2 * coveragePoll, Longest: retryAfter}.Delay(failures)
		failures++
		k.cfg.Logger.Error("no backup was made", zap.String("dir", k.cfg.Dir), zap.Error(err))
	}
}

// awaitDue waits until the next backup is needed. It keeps waiting while the Set is out of service,
// so that backups of bad data do not replace good ones.
func (k *Keeper) awaitDue(ctx context.Context, rest time.Duration) bool {
	made, failure := k.Newest()
	// Cap the wait, because a clock that was ahead may have dated the newest backup in the future.
	scheduled := min(time.Until(made.Add(k.cfg.Every)), k.cfg.Every)
	if failure != "" {
		scheduled = min(retryAfter, k.cfg.Every)
	}
	began := time.Now()
	for pause := min(max(scheduled, 0), coveragePoll); notify.Pause(ctx, pause); pause = coveragePoll {
		_ = k.makeRoom(0) // The store grows between backups too. The next backup reports a lack of room.
		now, open := k.from.Coverage(false)
		if open {
			k.noteOpen()
		}
		if waited := time.Since(began); open && (waited >= scheduled || waited >= rest && (k.newestIsLost() || k.Covers().Outdated(now) != "")) && k.current(ctx) {
			return true
		}
	}
	return false
}

// current reports whether the store has caught up with the leader and the Set is in service.
// Otherwise, a backup would have a recent timestamp but could hold outdated counters.
func (k *Keeper) current(ctx context.Context) bool {
	err := k.from.AwaitCurrent(ctx)
	if err != nil && ctx.Err() == nil && time.Since(k.postponed) >= retryAfter {
		k.postponed = time.Now()
		k.cfg.Logger.Warn("backup postponed until this store has caught up", zap.Error(err))
	}
	_, open := k.from.Coverage(false)
	return err == nil && open
}

func (k *Keeper) note(h Heading, file string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	// Attach a monotonic reading, so that a step of the wall clock does not change the backup's age.
	now := time.Now()
	k.newest, k.covers, k.file, k.failure, k.lost = now.Add(h.Made.Sub(now)), h.Covers, file, "", ""
}

func (k *Keeper) noteOpen() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.firstDue.IsZero() {
		k.firstDue = time.Now()
	}
}

func (k *Keeper) noteFailure(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.failure = err.Error()
	k.failures.Add(1)
}

// FilePrefix begins the name of every backup that a store's Keeper writes.
func FilePrefix(set, node string) string { return set + "-" + node + "-" }

func (k *Keeper) policy() Retention {
	return Retention{Prefix: FilePrefix(k.cfg.Set, k.cfg.Node), Every: k.cfg.Every, Keep: k.cfg.Keep}
}

// files returns the names of this store's backups, oldest first.
func (k *Keeper) files() []string { return k.policy().Files(k.cfg.Dir) }

func (k *Keeper) write(ctx context.Context) (err error) {
	var h Heading
	if err := durable.MkdirAll(k.cfg.Dir, 0o700); err != nil {
		return err
	}
	k.removeUnfinished()
	path := filepath.Join(k.cfg.Dir, k.policy().Name(time.Now()))
	if err := File(path, func(w io.Writer) error {
		// Check before the store takes the snapshot from which the backup is made.
		limited := &roomWriter{w: w, check: k.makeRoom}
		if err := limited.claim(1); err != nil {
			return err
		}
		h, err = Write(ctx, limited, k.cfg.Set, k.from)
		return err
	}); err != nil {
		return err
	}
	k.note(h, path)
	k.cfg.Logger.Info("backup made", zap.String("file", path), zap.Time("made", h.Made))
	replaced, err := k.replacedBy(path)
	if err != nil {
		k.cfg.Logger.Warn("no old backup is deleted, because the new one cannot be read", zap.Error(err))
	}
	for _, old := range k.policy().Expired(replaced, filepath.Base(path)) {
		if err := os.Remove(filepath.Join(k.cfg.Dir, old)); err != nil {
			return fmt.Errorf("remove an old backup: %w", err)
		}
	}
	return nil
}

// removeUnfinished deletes the temporary files of backups that a crash has interrupted.
func (k *Keeper) removeUnfinished() {
	entries, _ := os.ReadDir(k.cfg.Dir)
	for _, e := range entries {
		stem, _, _ := strings.Cut(strings.TrimPrefix(e.Name(), "."), Suffix)
		name := stem + Suffix
		if _, own := k.policy().Time(name); own && strings.HasPrefix(e.Name(), durable.TempPrefix(name)) {
			_ = os.Remove(filepath.Join(k.cfg.Dir, e.Name())) // It only wastes space if it stays.
		}
	}
}

// replacedBy returns the names of the files to which retention applies, now that the newest one exists.
// Another cluster can use the same names. Its files stay, as do those that are ahead of the newest. The
// files of an ancestor and damaged ones expire, so that they do not fill the disk.
func (k *Keeper) replacedBy(newest string) ([]string, error) {
	own, reached, err := HeadOf(newest)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(k.files(), func(name string) bool {
		s, progress, err := HeadOf(filepath.Join(k.cfg.Dir, name))
		if err != nil {
			return !errors.Is(err, ErrNotOne)
		}
		if id := s.Meta.Genesis.ClusterID; id != own.Meta.Genesis.ClusterID {
			return !status.Replaced(own.Meta.Recovery.Ancestors, id, s.Made)
		}
		return progress.NewerThan(reached)
	}), nil
}

// HeadOf is ReadHead for a file. It also places the backup in the history of its Set.
func HeadOf(path string) (s Summary, p status.Progress, err error) {
	f, err := os.Open(path)
	if err != nil {
		return s, p, err
	}
	defer f.Close()
	s, applied, err := ReadHead(f)
	if err != nil {
		return s, p, err
	}
	return s, status.ProgressOf(s.Meta.Genesis.ClusterID, s.Meta.Genesis.BootstrapID, s.Untouched, applied), nil
}
