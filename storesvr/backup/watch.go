package backup

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// hangsAfter is how long the backup directory may take to answer before the Keeper reports it.
const hangsAfter = 5 * time.Second

// Load reads the header of the newest backup, unless it has done so before. It must not be called concurrently.
func (k *Keeper) Load() {
	if k.Loaded() {
		return
	}
	defer k.loaded.Store(true)
	defer k.beginLook()()
	files := k.files()
	if len(files) == 0 {
		return
	}
	f, err := os.Open(filepath.Join(k.cfg.Dir, files[len(files)-1]))
	if err != nil {
		return
	}
	defer f.Close()
	if st, err := f.Stat(); err == nil {
		h, _ := readHeading(bufio.NewReaderSize(f, headingMax)) // a backup with a damaged header counts as outdated
		h.Made = st.ModTime()
		k.note(h.Heading, f.Name())
		k.inherited, k.inheritedFile = h.Heading, f.Name()
	}
}

// watchDir notices a deleted backup and a directory that hangs. It runs beside the writing of backups, which can
// take long without a fault.
func (k *Keeper) watchDir(ctx context.Context) {
	for notify.Pause(ctx, coveragePoll) {
		k.mu.Lock()
		file := k.file
		k.mu.Unlock()
		answered, lost := k.beginLook(), ""
		if file == "" {
			_, _ = os.Stat(k.cfg.Dir) // Only the time counts, because the first backup creates the directory.
		} else if _, err := os.Stat(file); err != nil {
			lost = fmt.Sprintf("the newest backup is gone: %v", err)
		}
		answered()
		k.mu.Lock()
		if k.file == file {
			k.lost = lost
		}
		k.mu.Unlock()
	}
}

// beginLook notes that the Keeper waits for the directory, until the returned function is called.
func (k *Keeper) beginLook() (answered func()) {
	set := func(asked time.Time) {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.asked = asked
	}
	set(time.Now())
	return func() { set(time.Time{}) }
}

// hang describes a directory that does not answer, or returns "". The caller holds k.mu.
func (k *Keeper) hang() string {
	if waited := time.Since(k.asked); !k.asked.IsZero() && waited >= hangsAfter {
		return fmt.Sprintf("backup_dir %s has not answered for %v: check its disk or network share", k.cfg.Dir, waited.Round(time.Second))
	}
	return ""
}

func (k *Keeper) newestIsLost() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lost != ""
}
