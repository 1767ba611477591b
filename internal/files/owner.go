package files

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
)

type account struct{ uid, gid int }

// keeper is the account that gets the files that this process creates, or nil for its own.
var keeper atomic.Pointer[account]

// KeepOwnerOf makes a process that runs as root give the files that it creates to the owner of a data
// directory, so that the service's user can still open them afterwards. It returns that user's ID, and
// false if nothing changes. A missing directory has the owner of its nearest parent.
func KeepOwnerOf(dir string) (uid int, ok bool) {
	if dir == "" || os.Geteuid() != 0 {
		return 0, false
	}
	info, err := os.Stat(dir)
	for err != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		info, err = os.Stat(dir)
	}
	if err != nil {
		return 0, false
	}
	owner, ok := ownerOf(info)
	if !ok || owner.uid == 0 {
		return 0, false
	}
	keeper.Store(&owner)
	return owner.uid, true
}

// Own applies KeepOwnerOf to a new file, or to a new directory and its contents. It ignores failures,
// because a container may forbid root to change owners, and the node works regardless.
func Own(path string) {
	owner := keeper.Load()
	if owner == nil {
		return
	}
	_ = filepath.WalkDir(path, func(path string, _ fs.DirEntry, _ error) error {
		_ = os.Lchown(path, owner.uid, owner.gid)
		return nil
	})
}

// Kept reports whether a file exists, and belongs to the user whom KeepOwnerOf has chosen.
func Kept(path string) bool {
	owner := keeper.Load()
	uid, ok := Owner(path)
	return owner != nil && ok && uid == owner.uid
}

// Owner returns the ID of the user who owns a file.
func Owner(path string) (uid int, ok bool) {
	info, err := os.Lstat(path)
	if err != nil {
		return 0, false
	}
	owner, ok := ownerOf(info)
	return owner.uid, ok
}
