package main

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	shmDir    = "/dev/shm"
	shmPrefix = "seqsvr-dev-"
	// noteSuffix is the extension of a marker file in shared memory. The file holds the path of the
	// cluster's data directory.
	noteSuffix = ".dir"
)

// shm locates the shared-memory files (arenas) of a persistent dev cluster. Their names are derived
// from the cluster's data directory.
type shm struct{ folder, base, note string }

// newShm returns nil if the machine has no writable shared memory. The cluster then uses its own
// directory instead.
func newShm(folder, dir string) *shm {
	if unix.Access(folder, unix.W_OK) != nil {
		return nil
	}
	sum := sha256.Sum256([]byte(dir))
	base := filepath.Join(folder, shmPrefix+hex.EncodeToString(sum[:6]))
	return &shm{folder: folder, base: base, note: base + noteSuffix}
}

func (s *shm) arena(node string) string { return fmt.Sprintf("%s-%s.arena", s.base, node) }

// begin records that this cluster's shared-memory files belong to dir. It also removes leftover
// files of clusters whose data directories were deleted or emptied.
func (s *shm) begin(dir string) error {
	notes, _ := filepath.Glob(filepath.Join(s.folder, shmPrefix+"*"+noteSuffix)) // It fails only for a malformed pattern.
	for _, note := range notes {
		owner, err := os.ReadFile(note)
		if err != nil || !filepath.IsAbs(string(owner)) {
			continue // the marker file belongs to another user or is partly written
		}
		if _, err := os.Stat(string(owner)); errors.Is(err, os.ErrNotExist) {
			removeArenas(note)
		}
	}
	if files, err := os.ReadDir(dir); err == nil && len(files) == 0 {
		// An empty data directory means a new cluster, which must not use the previous cluster's
		// shared memory.
		removeArenas(s.note)
	}
	return os.WriteFile(s.note, []byte(dir), 0o600)
}

func (s *shm) end() {
	if left, err := filepath.Glob(s.base + "-*.arena"); err == nil && len(left) == 0 {
		_ = os.Remove(s.note)
	}
}

func removeArenas(note string) {
	left, _ := filepath.Glob(strings.TrimSuffix(note, noteSuffix) + "-*.arena*") // It fails only for a malformed pattern.
	for _, f := range left {
		_ = os.Remove(f)
	}
	_ = os.Remove(note)
}
