package backup

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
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

	mu       sync.Mutex
	newest   time.Time
	failure  string
	failures uint64
}

// NewKeeper makes a Keeper; Run is its life.
func NewKeeper(cfg KeeperConfig, from Source) *Keeper { return &Keeper{cfg: cfg, from: from} }

// Every is how often a backup is to be made; 0: none is.
func (k *Keeper) Every() time.Duration {
	if k.cfg.Dir == "" {
		return 0
	}
	return k.cfg.Every
}

// Newest is when the newest backup was made, and why the last attempt failed, if it did.
func (k *Keeper) Newest() (made time.Time, failure string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.newest, k.failure
}

// Failures counts the attempts that failed.
func (k *Keeper) Failures() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.failures
}

// retryAfter is the pause after a backup that failed, at most.
const retryAfter = time.Minute

// Run makes a backup whenever the newest one in the directory is old enough.
func (k *Keeper) Run(ctx context.Context) {
	if k.Every() == 0 {
		return
	}
	if files := k.files(); len(files) > 0 {
		if st, err := os.Stat(files[len(files)-1]); err == nil {
			k.note(st.ModTime(), nil)
		}
	}
	for {
		made, failure := k.Newest()
		// A clock that was ahead has dated the newest into the future.
		pause := min(time.Until(made.Add(k.cfg.Every)), k.cfg.Every)
		if failure != "" {
			pause = min(retryAfter, k.cfg.Every)
		}
		if !notify.Pause(ctx, max(pause, 0)) {
			return
		}
		h, err := k.write(ctx)
		if ctx.Err() != nil {
			return
		}
		k.note(h.Made, err)
		if err != nil {
			k.cfg.Logger.Error("no backup was made", zap.String("dir", k.cfg.Dir), zap.Error(err))
		}
	}
}

func (k *Keeper) note(made time.Time, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.failure = ""; err != nil {
		k.failure = err.Error()
		k.failures++
		return
	}
	k.newest = made
}

const (
	fileSuffix = ".seqbackup"
	fileTime   = "20060102T150405Z"
)

func (k *Keeper) prefix() string { return fmt.Sprintf("%s-%s-", k.cfg.Set, k.cfg.Node) }

// files are this store's backups, the oldest first. The name of another one may begin like this one's.
func (k *Keeper) files() []string {
	files, _ := filepath.Glob(filepath.Join(k.cfg.Dir, k.prefix()+"????????T??????Z"+fileSuffix))
	slices.Sort(files)
	return files
}

func (k *Keeper) write(ctx context.Context) (h Heading, err error) {
	if err := os.MkdirAll(k.cfg.Dir, 0o700); err != nil {
		return h, err
	}
	path := filepath.Join(k.cfg.Dir, k.prefix()+time.Now().UTC().Format(fileTime)+fileSuffix)
	if err := File(path, func(w io.Writer) error {
		h, err = Write(ctx, w, k.cfg.Set, k.from)
		return err
	}); err != nil {
		return h, err
	}
	k.cfg.Logger.Info("backup made", zap.String("file", path), zap.Time("made", h.Made))
	// Those of a later time than this one were made when the clock was ahead. They go first.
	files := k.files()
	this := slices.Index(files, path) + 1
	files = append(files[this:], files[:this]...)
	for _, old := range files[:max(0, len(files)-k.cfg.Keep)] {
		if err := os.Remove(old); err != nil {
			return h, fmt.Errorf("remove an old backup: %w", err)
		}
	}
	return h, nil
}
