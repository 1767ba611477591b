package format

import (
	"os"
	"path/filepath"
	"time"

	durable "github.com/seqsvr/seqsvr/internal/files"
)

// lockTimeout gives the kernel time to release the lock of a previous process that was just killed.
const lockTimeout = time.Second

// Lock is an exclusive lock on a directory. It is released automatically when the process exits.
type Lock struct{ f *os.File }

// LockDir locks the directory. It returns an *InUseError if another process holds the lock.
func LockDir(dir string) (*Lock, error) {
	path := filepath.Join(dir, LockFile)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, &IOError{Path: path, Op: "open", Err: err}
	}
	durable.Own(path)
	deadline := time.Now().Add(lockTimeout)
	tick := time.NewTicker(lockTimeout / 20)
	defer tick.Stop()
	for {
		locked, err := tryLock(f)
		if locked {
			return &Lock{f: f}, nil
		}
		if err != nil {
			f.Close()
			return nil, &IOError{Path: path, Op: "lock", Err: err}
		}
		if time.Now().After(deadline) {
			f.Close()
			return nil, &InUseError{Path: dir}
		}
		<-tick.C
	}
}

// Release unlocks the directory.
func (l *Lock) Release() error { return l.f.Close() }
