package disk

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"

	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/disk/wal"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Dir is a store's open data directory.
type Dir struct {
	Path  string
	Log   *raftlog.Log
	State *Store
	lock  *format.Lock
	// logFile and walFile are the file infos of raft.db and raft.wal when they were opened, used to
	// detect that they were replaced. walFile is nil until EnableWAL.
	logFile fs.FileInfo
	walFile atomic.Pointer[fs.FileInfo]

	// saving is held while the identity is written, and mu while it is read or replaced. A hung disk
	// must not block readers, or the node could not report it.
	saving   sync.Mutex
	mu       sync.Mutex
	identity Identity
}

// OpenDir opens a node's data directory, and initializes it if it is empty. It fails if the
// directory's identity differs from the given one. It discards data only if this replica was found
// to differ from the majority of stores.
func OpenDir(path string, want Identity, o Options) (*Dir, error) {
	if err := durable.MkdirAll(path, 0o700); err != nil {
		return nil, &format.IOError{Path: path, Op: "create", Err: err}
	}
	lock, err := format.LockDir(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{Path: path, lock: lock}
	if err := d.open(want, o); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Dir) open(want Identity, o Options) error {
	if _, err := finishReplace(d.Path); err != nil {
		return err
	}
	id, known, err := LoadIdentity(d.Path)
	if err != nil {
		return err
	}
	if known {
		if err := id.Check(d.Path, want); err != nil {
			return err
		}
		if err := d.convert(&id); err != nil {
			return err
		}
	} else {
		if err := d.checkNoDataFiles(); err != nil {
			return err
		}
		id = Identity{Format: FormatVersion, Cluster: want.Cluster, Set: want.Set, Node: want.Node}
		if err := id.Save(d.Path); err != nil {
			return err
		}
	}
	if id.Discard != "" {
		if err := quarantine(d.Path); err != nil {
			return err
		}
		id.Discard, id.Formatted, id.Joined, id.Followed = "", false, false, false
		if err := id.Save(d.Path); err != nil {
			return err
		}
	}
	d.identity = id
	if err := usePermit(d.Path, id); err != nil {
		return err
	}
	if id.Formatted {
		if err := d.checkDataFilesExist(); err != nil {
			return err
		}
	}
	if err := removeTempFiles(d.Path); err != nil {
		return err
	}
	if !id.Formatted {
		if err := d.createFiles(); err != nil {
			return err
		}
	}
	if err := d.openFiles(o); err != nil {
		return err
	}
	_, meta, err := d.State.Load()
	if err != nil {
		return err
	}
	if err := d.checkStateIdentity(meta); err != nil {
		return err
	}
	if !id.Formatted {
		d.identity.Formatted = true
		return d.identity.Save(d.Path)
	}
	return nil
}

// createFiles creates the log and the state file, or finishes doing so.
func (d *Dir) createFiles() error {
	log, err := raftlog.Open(d.Path, true)
	if err != nil {
		return err
	}
	if err := log.Close(); err != nil {
		return err
	}
	return Create(d.Path)
}

// openFiles opens the log and the state file at the same time, because verifying each can take seconds.
func (d *Dir) openFiles(o Options) (err error) {
	var stateErr error
	var opening sync.WaitGroup
	opening.Go(func() { d.State, stateErr = Open(d.Path, o) })
	d.Log, err = raftlog.Open(d.Path, false)
	opening.Wait()
	if err := cmp.Or(err, stateErr); err != nil {
		return err
	}
	d.logFile, err = os.Stat(filepath.Join(d.Path, format.RaftFile))
	return err
}

// EnableWAL makes the log use raft.wal from now on. Releases below cluster version 10 refuse the
// directory afterwards. After a crash at any step, the directory opens, and the call can be repeated.
func (d *Dir) EnableWAL() error {
	fence := func() error { return d.SaveIdentity(func(id *Identity) { id.Format = wal.DirectoryFormat }) }
	if err := d.Log.EnableWAL(fence); err != nil {
		return err
	}
	// The file is open, so Missing must report it even if it is already gone.
	info, _ := os.Stat(filepath.Join(d.Path, format.WALFile))
	d.walFile.Store(&info)
	return nil
}

// asideDir is the subdirectory that keeps the files of a diverged replica for diagnosis.
const asideDir = "put-aside"

// quarantine moves the state, the log and the snapshots into asideDir. It can be repeated after an
// interruption.
func quarantine(dir string) error {
	aside := filepath.Join(dir, asideDir)
	if err := durable.MkdirAll(aside, 0o700); err != nil {
		return &format.IOError{Path: aside, Op: "create", Err: err}
	}
	for _, name := range []string{format.StateFile, format.RaftFile, format.WALFile, snapshots.SnapshotsDir} {
		from, to := filepath.Join(dir, name), filepath.Join(aside, name)
		if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := os.RemoveAll(to); err != nil {
			return &format.IOError{Path: to, Op: "remove", Err: err}
		}
		if err := os.Rename(from, to); err != nil {
			return &format.IOError{Path: from, Op: "move", Err: err}
		}
	}
	return errors.Join(format.SyncDir(aside), format.SyncDir(dir))
}

// removeTempFiles removes the partial files that remain after a crash while writing or restoring a
// snapshot. Each may be as large as the state.
func removeTempFiles(dir string) error {
	left := []string{filepath.Join(dir, format.StateFile+restoreSuffix)}
	own, err := os.ReadDir(dir)
	if err != nil {
		return &format.IOError{Path: dir, Op: "list", Err: err}
	}
	for _, e := range own {
		for _, name := range []string{format.IdentityFile, format.WALFile} {
			if strings.HasPrefix(e.Name(), durable.TempPrefix(name)) {
				left = append(left, filepath.Join(dir, e.Name()))
			}
		}
	}
	snaps := filepath.Join(dir, snapshots.SnapshotsDir)
	entries, err := os.ReadDir(snaps)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return &format.IOError{Path: snaps, Op: "list", Err: err}
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), snapshots.HalfSnapshot) {
			left = append(left, filepath.Join(snaps, e.Name()))
		}
	}
	for _, path := range left {
		if err := os.RemoveAll(path); err != nil {
			return &format.IOError{Path: path, Op: "remove", Err: err}
		}
	}
	return nil
}

// checkNoDataFiles fails if a directory that has no identity file contains a state file or a log.
func (d *Dir) checkNoDataFiles() error {
	for _, f := range []string{format.StateFile, format.RaftFile, format.WALFile} {
		if _, err := os.Lstat(filepath.Join(d.Path, f)); err == nil {
			return &format.MissingError{Path: filepath.Join(d.Path, format.IdentityFile), Reason: "it is missing, but " + f + " is there", Remedy: format.RemedyWipe}
		} else if !errors.Is(err, fs.ErrNotExist) {
			return &format.IOError{Path: filepath.Join(d.Path, f), Op: "stat", Err: err}
		}
	}
	return nil
}

// checkDataFilesExist fails if the state file or the log is missing. Starting without them would
// make the node forget its vote or its reserved numbers. The log itself knows whether it needs raft.wal.
func (d *Dir) checkDataFilesExist() error {
	for _, f := range []string{format.StateFile, format.RaftFile} {
		if found, err := exists(filepath.Join(d.Path, f)); !found {
			return cmp.Or[error](err, &format.MissingError{Path: filepath.Join(d.Path, f), Reason: "this node has run before, but the file is gone", Remedy: format.RemedyWipe})
		}
	}
	return nil
}

// checkStateIdentity rejects a state file whose cluster, Set or bootstrap ID differs from the
// directory's.
func (d *Dir) checkStateIdentity(meta *state.Meta) error {
	if meta == nil || meta.Genesis.Sections == 0 {
		return nil
	}
	found := Identity{Cluster: meta.Genesis.Cluster, Set: meta.Genesis.Set, Node: d.identity.Node,
		ClusterID: meta.Genesis.ClusterID, BootstrapID: meta.Genesis.BootstrapID}
	err := found.Check(d.Path, d.identity)
	if re, ok := errors.AsType[*format.RefusedError](err); ok {
		re.Path = filepath.Join(d.Path, format.StateFile)
		re.Remedy = "it belongs to another node's directory: " + format.RemedyWipe
	}
	return err
}

// Missing returns the path of a file that was deleted or replaced since the directory was opened, or "".
func (d *Dir) Missing() string {
	opened := map[string]fs.FileInfo{format.RaftFile: d.logFile}
	names := []string{format.RaftFile, format.StateFile, format.IdentityFile}
	if info := d.walFile.Load(); info != nil {
		opened[format.WALFile], names = *info, append(names, format.WALFile)
	}
	for _, name := range names {
		path := filepath.Join(d.Path, name)
		info, err := os.Stat(path)
		replaced := err == nil && opened[name] != nil && !os.SameFile(info, opened[name])
		if replaced || errors.Is(err, fs.ErrNotExist) {
			return path
		}
	}
	return ""
}

// Identity returns the directory's saved identity.
func (d *Dir) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.identity
}

// SaveIdentity lets the callback modify the identity, and saves the result if it changed. See
// Identity.Learn.
func (d *Dir) SaveIdentity(learn func(*Identity)) error {
	d.saving.Lock()
	defer d.saving.Unlock()
	id, err := d.identity.Learn(learn)
	if err != nil || reflect.DeepEqual(id, d.identity) {
		return err
	}
	if err := id.Save(d.Path); err != nil {
		return err
	}
	d.mu.Lock()
	d.identity = id
	d.mu.Unlock()
	return usePermit(d.Path, id)
}

// Close closes the open files and unlocks the directory. It does not flush.
func (d *Dir) Close() error {
	var errs []error
	if d.State != nil {
		errs = append(errs, d.State.Close())
	}
	if d.Log != nil {
		errs = append(errs, d.Log.Close())
	}
	errs = append(errs, d.lock.Release())
	return errors.Join(errs...)
}
