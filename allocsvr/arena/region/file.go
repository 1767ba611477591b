package region

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/internal/files"
)

// File is a Region backed by a shared file mapping. In /dev/shm, the content survives process
// restarts but not reboots. The file grows as memory is reserved, but the mapping has its maximum
// length from the start, so memory never moves.
type File struct {
	// HugePages backs the file with huge pages if the kernel provides them. Set it before Lock.
	HugePages bool

	path  string
	max   int64
	f     *os.File
	mem   []byte
	size  int64
	unmap func() error
	// hugeEnd is the offset up to which huge pages were requested, and hugeErr is the result of the
	// last request.
	hugeEnd int64
	hugeErr error
}

// DefaultPath returns the default path of a node's shared-memory file.
func DefaultPath(cluster, node, kind string) string {
	clean := func(s string) string {
		return strings.Map(func(r rune) rune {
			if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_' || r == '.' {
				return r
			}
			return '_'
		}, s)
	}
	return filepath.Join(memoryDir, "seqsvr-"+clean(cluster)+"-"+clean(node)+"."+clean(kind))
}

// NewFile returns a File that can grow to bytesMax. The file is not opened until Lock is called.
func NewFile(path string, bytesMax int64) *File { return &File{path: path, max: bytesMax} }

// Name implements Region.
func (r *File) Name() string { return r.path }

// Size implements Region.
func (r *File) Size() int64 { return r.size }

// Lock implements Region: it opens or creates the file, takes its lock, and maps it.
func (r *File) Lock() error {
	f, err := lockFile(r.path)
	if err != nil {
		return err
	}
	st, err := f.Stat()
	if err != nil {
		return errors.Join(fmt.Errorf("arena %s: %w", r.path, err), f.Close())
	}
	length := max(r.max, st.Size())
	page := int64(os.Getpagesize())
	length = max((length+page-1)/page*page, page)
	mem, unmap, err := mapFile(int(f.Fd()), length)
	if err != nil {
		return errors.Join(fmt.Errorf("arena %s: cannot map %d bytes: %w", r.path, length, err), f.Close())
	}
	r.f, r.mem, r.unmap, r.size = f, mem, unmap, st.Size()
	// Huge pages are requested only for new memory, not for the part that a previous process left.
	r.hugeEnd = (r.size + hugePageBytes - 1) / hugePageBytes * hugePageBytes
	return nil
}

// lockFile opens and locks path. It retries if the previous lock holder removed the file in the
// meantime.
func lockFile(path string) (*os.File, error) {
	for range 100 {
		// In a sticky directory, Linux refuses O_CREATE for another user's file even to root. Root may use
		// the file if it belongs to the user for whom it runs.
		flags := os.O_RDWR | unix.O_NOFOLLOW
		if !files.Kept(path) {
			flags |= os.O_CREATE
		}
		f, err := os.OpenFile(path, flags, 0o600)
		if err != nil {
			return nil, fmt.Errorf("cannot open arena: %w: its folder must exist, and this user must be able to write there and to the file", err)
		}
		mine, err := f.Stat()
		if err == nil && !mine.Mode().IsRegular() {
			err = fmt.Errorf("arena %s is not a regular file", path)
		}
		if err == nil {
			err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		}
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = &InUseError{Path: path}
		}
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		there, err := os.Lstat(path)
		if err == nil && os.SameFile(mine, there) {
			files.Own(path)
			return f, nil
		}
		if cerr := f.Close(); cerr != nil {
			return nil, cerr
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("arena %s: %w", path, err)
		}
	}
	return nil, fmt.Errorf("arena %s is repeatedly removed by another process", path)
}

// Deleted reports whether the locked file was deleted or replaced.
func (r *File) Deleted() bool {
	there, err := os.Lstat(r.path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	mine, err := r.f.Stat()
	return err == nil && !os.SameFile(mine, there)
}

// Grow implements Region.
func (r *File) Grow(size int64) error {
	if size <= r.size {
		return nil
	}
	if size > int64(len(r.mem)) {
		return &FullError{Path: r.path, Need: size, Limit: int64(len(r.mem))}
	}
	if err := reserve(r.f, r.size, size-r.size); err != nil {
		// Some file systems keep a partial allocation after a failure.
		terr := r.f.Truncate(r.size)
		return &FullError{Path: r.path, Need: size, Err: errors.Join(err, terr)}
	}
	r.size = size
	if r.HugePages {
		r.collapseHugePages()
	}
	return nil
}

// Words implements Region.
func (r *File) Words(off, n int64) []atomic.Uint64 {
	if off < 0 || n < 0 || off+n > r.size {
		panic(fmt.Sprintf("arena: bytes [%d, %d) of %s do not exist", off, off+n, r.path))
	}
	return wordsOf(r.mem[off : off+n])
}

// Clear implements Region.
func (r *File) Clear() error {
	if err := r.f.Truncate(0); err != nil {
		return fmt.Errorf("arena %s: cannot empty it: %w", r.path, err)
	}
	r.size, r.hugeEnd = 0, 0
	return nil
}

// AsideSuffix is the suffix that SetAside appends to the file name.
const AsideSuffix = ".old"

// SetAside implements Region. It locks the new file under a temporary name and renames it over the
// old one, so that the path always refers to a locked file.
func (r *File) SetAside() (string, error) {
	aside := r.path + AsideSuffix
	next := NewFile(r.path+".new", r.max)
	next.HugePages = r.HugePages
	if err := next.Lock(); err != nil {
		return "", err
	}
	// A crash may have left a file under the temporary name.
	err := next.Clear()
	if err == nil {
		err = linkOrRename(r.path, aside)
	}
	if err == nil {
		err = os.Rename(next.path, r.path)
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("arena %s: cannot set it aside: %w", r.path, err), next.Close(true))
	}
	next.path = r.path
	err = errors.Join(r.unmap(), r.f.Close())
	*r = *next
	return aside, err
}

// linkOrRename creates a hard link, replacing any existing target. It falls back to a rename on
// file systems without hard links.
func linkOrRename(from, to string) error {
	if err := os.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if os.Link(from, to) == nil {
		return nil
	}
	return os.Rename(from, to)
}

// Close implements Region. Any removal happens before the unlock, so that the next lock holder
// notices it (see lockFile).
func (r *File) Close(remove bool) error {
	if r.f == nil {
		return nil
	}
	var err error
	if remove {
		if err = os.Remove(r.path); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	// Closing alone would leave the lock to a forked child that has not executed its program yet.
	err = errors.Join(err, r.unmap(), unix.Flock(int(r.f.Fd()), unix.LOCK_UN), r.f.Close())
	r.f, r.mem, r.unmap, r.size = nil, nil, nil, 0
	return err
}
