package sim

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
)

// poweredDrive simulates power cuts on a real directory. It keeps a copy of each file as of the
// last time that the file was fully synced.
type poweredDrive struct {
	fileDrive
	bugs Bugs

	mu sync.Mutex
	// synced holds the last fully synced contents of each file, by name.
	synced map[string][]byte
	off    bool
}

func newPoweredDrive(dir string, bugs Bugs) *poweredDrive {
	return &poweredDrive{fileDrive: fileDrive(dir), bugs: bugs, synced: map[string][]byte{}}
}

func (d *poweredDrive) open(cfg storesvr.Config) (durable.Storage, error) {
	st, err := d.fileDrive.open(cfg)
	if err != nil {
		return st, err
	}
	d.noteAll()
	log := &poweredLog{st.Log.(*raftlog.Log), d}
	st.Log, st.Stable = log, log
	st.Snapshots = poweredSnapshots{st.Snapshots, d}
	st.Identity = poweredIdentity{st.Identity, d}
	return st, nil
}

func (d *poweredDrive) copied() drive {
	return newPoweredDrive(string(d.fileDrive.copied().(fileDrive)), d.bugs)
}

func (d *poweredDrive) cut() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = true
}

func (d *poweredDrive) left() drive {
	to := string(d.fileDrive) + "-after"
	for name, b := range d.synced {
		path := filepath.Join(to, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			panic(err)
		}
		if err := os.WriteFile(path, b, 0o600); err != nil {
			panic(err)
		}
	}
	after := newPoweredDrive(to, d.bugs)
	after.synced = d.synced
	return after
}

// note saves a copy of a file if the file is fully synced. A simulated power cut restores the copy.
func (d *poweredDrive) note(name string) (ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return true
	}
	path := filepath.Join(string(d.fileDrive), name)
	before, err := unsynced(path)
	if err != nil || before > 0 {
		return false
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return false
	}
	if after, err := unsynced(path); err != nil || after > 0 {
		return false
	}
	d.synced[name] = b
	return true
}

// awaitNote saves a copy of a file, retrying while the file has unsynced writes.
func (d *poweredDrive) awaitNote(name string) {
	for range 1000 {
		if d.note(name) {
			return
		}
		_ = unix.Nanosleep(&unix.Timespec{Nsec: int64(time.Millisecond)}, nil) // sleeps in real, not simulated, time
	}
}

func (d *poweredDrive) noteAll() {
	found := map[string]bool{}
	_ = filepath.WalkDir(string(d.fileDrive), func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			name, _ := filepath.Rel(string(d.fileDrive), path)
			found[name] = true
			d.note(name)
		}
		return nil
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	for name := range d.synced {
		if !found[name] && !d.off {
			delete(d.synced, name)
		}
	}
}

// unsynced returns how many pages of a file are not yet on disk.
func unsynced(path string) (pages uint64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var s unix.Cachestat_t
	err = unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &s, 0)
	return s.Dirty + s.Writeback, err
}

// poweredLog wraps a Raft log, and saves a copy of its file after each write to simulate power
// cuts.
type poweredLog struct {
	*raftlog.Log
	d *poweredDrive
}

var _ guard.Watermark = (*poweredLog)(nil)

func (l *poweredLog) changed(err error) error {
	l.d.awaitNote(files.RaftFile)
	return err
}

func (l *poweredLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries. If Bugs.ForgetSync is set, a power cut loses the latest append.
func (l *poweredLog) StoreLogs(logs []*raft.Log) error {
	if l.d.bugs.ForgetSync {
		l.d.awaitNote(files.RaftFile)
		return l.Log.StoreLogs(logs)
	}
	return l.changed(l.Log.StoreLogs(logs))
}

func (l *poweredLog) Set(k, v []byte) error { return l.changed(l.Log.Set(k, v)) }
func (l *poweredLog) SetUint64(k []byte, v uint64) error {
	return l.changed(l.Log.SetUint64(k, v))
}

// A store syncs its state file before it deletes log entries, so save a copy of that file too.
func (l *poweredLog) DeleteRange(from, to uint64) error {
	l.d.awaitNote(files.StateFile)
	return l.changed(l.Log.DeleteRange(from, to))
}

type poweredIdentity struct {
	durable.IdentityStore
	d *poweredDrive
}

func (i poweredIdentity) SaveIdentity(learn func(*disk.Identity)) error {
	err := i.IdentityStore.SaveIdentity(learn)
	i.d.note(files.IdentityFile)
	return err
}

type poweredSnapshots struct {
	raft.SnapshotStore
	d *poweredDrive
}

func (s poweredSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, cIndex, t)
	return poweredSink{sink, s.d}, err
}

type poweredSink struct {
	raft.SnapshotSink
	d *poweredDrive
}

func (s poweredSink) Close() error {
	err := s.SnapshotSink.Close()
	s.d.noteAll()
	return err
}

// withPowerCuts configures a run with power cuts, on disks that lose unsynced data.
func withPowerCuts(t *testing.T, opt Options) Options {
	t.Helper()
	opt.Files = t.TempDir()
	probe := filepath.Join(opt.Files, "probe")
	if err := os.WriteFile(probe, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if n, err := unsynced(probe); n == 0 {
		t.Skipf("the kernel does not say what of a file in %s is on the disk: %v", opt.Files, err)
	}
	bugs := opt.Bugs
	opt.newDrive = func(dir string) drive { return newPoweredDrive(dir, bugs) }
	opt.Duration, opt.Weather = 10*time.Second, network.Calm()
	opt.Faults = Faults{"power-cut": 2, "lose-alloc": 2, "kill-leader": 1}
	return opt
}

func TestPowerCutLosesNoAcknowledgedWrites(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rep := simulate(t, withPowerCuts(t, Options{Seed: *fromFlag}))
	checkReport(t, rep)
	if rep.Faults["power-cut"] == 0 && usesDefaultSeeds() {
		t.Error("there was no power cut")
	}
	t.Log(summary([]Report{rep}))
}

func TestSimulatorDetectsStoreThatSkipsSync(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for seed := uint64(1); seed <= defectSeeds; seed++ {
		rep := simulate(t, withPowerCuts(t, Options{Seed: seed, Bugs: Bugs{ForgetSync: true}}))
		for _, v := range rep.Violations {
			if strings.Contains(v, "duplicate") || strings.Contains(v, "was issued, the durable bound is") {
				t.Logf("caught with seed %d: %s", seed, v)
				return
			}
		}
		t.Logf("seed %d: nothing acknowledged was lost among %q", seed, rep.Violations)
	}
	t.Errorf("nothing was noticed in %d runs", defectSeeds)
}
