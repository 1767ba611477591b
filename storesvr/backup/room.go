package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"
)

// roomStep is how much a backup may write between two checks of the free space.
const roomStep = 1 << 20

// roomWriter fails as soon as the disk has no room for more. A backup's size is not known in advance, and
// the store's own files grow meanwhile.
type roomWriter struct {
	w     io.Writer
	check func(bytes uint64) error
	// left is the part of the last checked amount that has not been written.
	left int
}

// claim makes sure that there is room for n more bytes.
func (r *roomWriter) claim(n int) error {
	if n <= r.left {
		return nil
	}
	step := max(n, roomStep)
	if err := r.check(uint64(step)); err != nil {
		return err
	}
	r.left = step
	return nil
}

func (r *roomWriter) Write(b []byte) (int, error) {
	if err := r.claim(len(b)); err != nil {
		return 0, err
	}
	r.left -= len(b)
	return r.w.Write(b)
}

// makeRoom deletes old backups until CheckRoom allows that many bytes, and returns its last error.
func (k *Keeper) makeRoom(bytes uint64) error {
	if k.cfg.CheckRoom == nil {
		return nil
	}
	for {
		if err := k.cfg.CheckRoom(bytes); err == nil || !k.GiveWay() {
			return err
		}
	}
}

// GiveWay deletes the oldest backup to free space for the store, and reports whether it has. The newest
// backup stays, and so does every file that the newest one does not replace. A damaged backup replaces none.
func (k *Keeper) GiveWay() bool {
	k.Load()
	k.mu.Lock()
	newest := k.file
	k.mu.Unlock()
	if newest == "" || len(k.files()) < 2 {
		return false
	}
	replaced, _ := k.replacedBy(newest) // An unreadable backup replaces nothing.
	replaced = slices.DeleteFunc(replaced, func(name string) bool { return name == filepath.Base(newest) })
	if len(replaced) == 0 || !k.intact(newest) || os.Remove(filepath.Join(k.cfg.Dir, replaced[0])) != nil {
		return false
	}
	k.cfg.Logger.Warn("an old backup was deleted early, because the store needs its space: set backup_dir to another disk", zap.String("file", replaced[0]))
	return true
}

// intact reads a whole backup. It remembers a damaged one, because a tight disk is checked every second.
func (k *Keeper) intact(path string) bool {
	if path == k.damaged {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	if _, err = Read(f, nil); errors.Is(err, ErrNotOne) {
		k.damaged = path
		k.cfg.Logger.Warn("no old backup is deleted, because the newest one is damaged", zap.String("file", path), zap.Error(err))
	}
	return err == nil
}
