package backup

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// KeeperConfig of a Keeper.
type KeeperConfig struct {
	// Dir has the backups; empty: none are made. Every is how often, and Keep how many stay.
	Dir   string
	Every time.Duration
	Keep  int
	// Set and Node that they are of.
	Set, Node string
	Logger    *zap.Logger
}

// Keeper makes backups of a running store by itself.
type Keeper struct {
	cfg  KeeperConfig
	from Source
	// postponed is when Run last logged that the store is behind.
	postponed time.Time
	// inherited is the newest backup from before this process, and inheritedFile its path.
	inherited     Heading
	inheritedFile string

	mu       sync.Mutex
	newest   time.Time
	file     string // of the newest
	covers   state.Coverage
	failure  string
	failures uint64
}

// NewKeeper makes a Keeper; Run is its life.
func NewKeeper(cfg KeeperConfig, from Source) *Keeper {
	k := &Keeper{cfg: cfg, from: from}
	k.loadNewest()
	return k
}

// NewerThan returns a backup that proves the state to be a stale copy, or "". The state must
// include every committed entry. A later backup, restore or reopen supersedes the proof.
func (k *Keeper) NewerThan(st *state.State) string {
	h := &k.inherited
	if h.Applied > st.Applied && h.Covers == k.Covers() && h.Covers.BootstrapID == st.Genesis.Founding && h.Covers.Floor >= st.Untouched {
		return k.inheritedFile
	}
	return ""
}

// Every is how often a backup is to be made; 0: none is.
func (k *Keeper) Every() time.Duration {
	if k.cfg.Dir == "" {
		return 0
	}
	return k.cfg.Every
}

// Newest is when the newest backup was made, and why the last attempt failed, if it did.
// A file that was deleted since is a failure too, until the next one is written.
func (k *Keeper) Newest() (made time.Time, failure string) {
	lost := k.lost()
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.newest, cmp.Or(k.failure, lost)
}

// lost says why the newest backup's file cannot be found; empty if it can, or if there never was one.
func (k *Keeper) lost() string {
	k.mu.Lock()
	file := k.file
	k.mu.Unlock()
	if file == "" {
		return ""
	}
	if _, err := os.Stat(file); err != nil {
		return fmt.Sprintf("the newest backup is gone: %v", err)
	}
	return ""
}

// Failures counts the attempts that failed.
func (k *Keeper) Failures() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.failures
}

// Covers is what the newest backup covers; zero if there is none.
func (k *Keeper) Covers() state.Coverage {
	if k.lost() != "" {
		return state.Coverage{}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.covers
}

const (
	// retryAfter is the pause after a backup that failed, at most.
	retryAfter = time.Minute
	// coveragePoll is how often the newest backup is compared with the Set. It also
	// keeps file names, which count seconds, distinct.
	coveragePoll = time.Second
	// restFactor keeps unscheduled backups to about a tenth of the time during a long import or move.
	restFactor = 10
)

// Run makes a backup whenever the newest one in the directory is old enough, is gone, or no longer covers the Set.
func (k *Keeper) Run(ctx context.Context) {
	if k.Every() == 0 {
		return
	}
	for rest := time.Duration(0); k.awaitDue(ctx, rest); {
		began := time.Now()
		err := k.write(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			rest = restFactor * time.Since(began)
			continue
		}
		k.noteFailure(err)
		rest = min(2*rest+coveragePoll, retryAfter)
		k.cfg.Logger.Error("no backup was made", zap.String("dir", k.cfg.Dir), zap.Error(err))
	}
}

func (k *Keeper) loadNewest() {
	files := k.files()
	if len(files) == 0 {
		return
	}
	f, err := os.Open(files[len(files)-1])
	if err != nil {
		return
	}
	defer f.Close()
	if st, err := f.Stat(); err == nil {
		h, _ := readHeading(bufio.NewReaderSize(f, headingMax)) // a damaged file covers nothing
		h.Made = st.ModTime()
		k.note(h.Heading, f.Name())
		k.inherited, k.inheritedFile = h.Heading, f.Name()
	}
}

// awaitDue waits until a backup is due, and for at least rest unless it is a scheduled one.
// A closed Set is never due: its empty or stale state would displace the backups that it needs.
func (k *Keeper) awaitDue(ctx context.Context, rest time.Duration) bool {
	made, failure := k.Newest()
	// A clock that was ahead has dated the newest into the future.
	scheduled := min(time.Until(made.Add(k.cfg.Every)), k.cfg.Every)
	if failure != "" {
		scheduled = min(retryAfter, k.cfg.Every)
	}
	began := time.Now()
	for pause := min(max(scheduled, 0), coveragePoll); notify.Pause(ctx, pause); pause = coveragePoll {
		now, open := coverageOf(k.from, false)
		if waited := time.Since(began); open && (waited >= scheduled || waited >= rest && (k.lost() != "" || k.Covers().Outdated(now) != "")) && k.current(ctx) {
			return true
		}
	}
	return false
}

// current reports whether the store has caught up and is still open. A store that is
// behind would write old counters under a new date.
func (k *Keeper) current(ctx context.Context) bool {
	replica, ok := k.from.(interface{ AwaitCurrent(context.Context) error })
	if !ok {
		return true
	}
	err := replica.AwaitCurrent(ctx)
	if err != nil && ctx.Err() == nil && time.Since(k.postponed) >= retryAfter {
		k.postponed = time.Now()
		k.cfg.Logger.Warn("backup postponed until this store has caught up", zap.Error(err))
	}
	_, open := coverageOf(k.from, false)
	return err == nil && open
}

func (k *Keeper) note(h Heading, file string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.newest, k.covers, k.file, k.failure = h.Made, h.Covers, file, ""
}

func (k *Keeper) noteFailure(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.failure = err.Error()
	k.failures++
}

const (
	fileSuffix = ".seqbackup"
	fileTime   = "20060102T150405Z"
)

// FilePrefix begins the name of every backup that a store's Keeper writes.
func FilePrefix(set, node string) string { return set + "-" + node + "-" }

func (k *Keeper) prefix() string { return FilePrefix(k.cfg.Set, k.cfg.Node) }

// files are this store's backups, the oldest first. The name of another one may begin like this one's.
func (k *Keeper) files() []string {
	var files []string
	entries, _ := os.ReadDir(k.cfg.Dir)
	for _, e := range entries {
		rest, own := strings.CutPrefix(e.Name(), k.prefix())
		if _, err := time.Parse(fileTime+fileSuffix, rest); own && err == nil {
			files = append(files, filepath.Join(k.cfg.Dir, e.Name()))
		}
	}
	return files
}

func (k *Keeper) write(ctx context.Context) (err error) {
	var h Heading
	if err := os.MkdirAll(k.cfg.Dir, 0o700); err != nil {
		return err
	}
	path := filepath.Join(k.cfg.Dir, k.prefix()+time.Now().UTC().Format(fileTime)+fileSuffix)
	if err := File(path, func(w io.Writer) error {
		h, err = Write(ctx, w, k.cfg.Set, k.from)
		return err
	}); err != nil {
		return err
	}
	k.note(h, path)
	k.cfg.Logger.Info("backup made", zap.String("file", path), zap.Time("made", h.Made))
	// Those of a later time than this one were made when the clock was ahead. They go first.
	files := k.files()
	this := slices.Index(files, path) + 1
	files = append(files[this:], files[:this]...)
	for _, old := range files[:max(0, len(files)-k.cfg.Keep)] {
		if err := os.Remove(old); err != nil {
			return fmt.Errorf("remove an old backup: %w", err)
		}
	}
	return nil
}
