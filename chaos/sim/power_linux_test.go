package sim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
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
	// log is the open log, or nil.
	log *raftlog.Log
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
	d.log = st.Log.(*raftlog.Log)
	log, enableWAL := &poweredLog{d.log, d}, st.EnableWAL
	st.EnableWAL = func() error { return log.changed(enableWAL()) }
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
	d.off = true
	d.mu.Unlock()
	if d.log != nil {
		_ = d.log.StoreLogs(nil) // Every cut then finds a write to tear.
	}
}

// tornRecords counts the records of raft.wal that power cuts have left partly written.
var tornRecords atomic.Int64

// tearWAL lets about half of the sectors of the first unsynced record reach the disk.
func (d *poweredDrive) tearWAL() {
	const sectorBytes, startOffset = 512, 16 // as in storesvr/disk/wal/DESIGN.md
	synced := d.synced[format.WALFile]
	written, err := os.ReadFile(filepath.Join(string(d.fileDrive), format.WALFile))
	if err != nil || synced == nil {
		return
	}
	offsetsByRecord := map[uint64][]int{}
	for at := 0; at < len(synced); at += sectorBytes {
		if !bytes.Equal(synced[at:at+sectorBytes], written[at:at+sectorBytes]) {
			start := binary.LittleEndian.Uint64(written[at+startOffset:])
			offsetsByRecord[start] = append(offsetsByRecord[start], at)
		}
	}
	if len(offsetsByRecord) == 0 {
		return
	}
	first := slices.Min(slices.Collect(maps.Keys(offsetsByRecord)))
	offsets := offsetsByRecord[first]
	testenv.Rand(first, 0).Shuffle(len(offsets), func(i, j int) { offsets[i], offsets[j] = offsets[j], offsets[i] })
	for _, at := range offsets[:len(offsets)/2] {
		copy(synced[at:at+sectorBytes], written[at:])
	}
	tornRecords.Add(1)
}

func (d *poweredDrive) left() drive {
	d.tearWAL()
	to := string(d.fileDrive) + "-after"
	for name, b := range d.synced {
		path := filepath.Join(to, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			panic(err)
		}
		if err := format.WriteAtomic(path, b); err != nil {
			panic(err)
		}
	}
	after := newPoweredDrive(to, d.bugs)
	after.synced = d.synced
	return after
}

// logFiles are copied together, because neither file of the log is valid without the other. Each may
// be later than those before it, but not earlier.
var logFiles = []string{format.RaftFile, format.WALFile, format.IdentityFile}

// note saves copies of files if all that exist are fully synced. A simulated power cut restores the
// copies.
func (d *poweredDrive) note(names ...string) (ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.off {
		return true
	}
	copies := map[string][]byte{}
	for _, name := range names {
		b, err := readSynced(filepath.Join(string(d.fileDrive), name))
		if err == nil {
			copies[name] = b
		} else if !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	maps.Copy(d.synced, copies)
	return true
}

var errUnsynced = errors.New("the file has unsynced writes")

func readSynced(path string) ([]byte, error) {
	if before, err := unsynced(path); err != nil || before > 0 {
		return nil, cmp.Or(err, errUnsynced)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if after, err := unsynced(path); err != nil || after > 0 {
		return nil, cmp.Or(err, errUnsynced)
	}
	// Whole transactions may have run in the background meanwhile. Each changes one of bbolt's headers.
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	headers := make([]byte, min(len(b), 2*4096))
	if _, err := f.ReadAt(headers, 0); err != nil || !bytes.HasPrefix(b, headers) {
		return nil, cmp.Or(err, errUnsynced)
	}
	return b, nil
}

// awaitNote saves copies of files, retrying while one of them has unsynced writes.
func (d *poweredDrive) awaitNote(names ...string) {
	for range 1000 {
		if d.note(names...) {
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
			if !slices.Contains(logFiles, name) {
				d.note(name)
			}
		}
		return nil
	})
	d.awaitNote(logFiles...)
	d.mu.Lock()
	defer d.mu.Unlock()
	for name := range d.synced {
		if !found[name] && !slices.Contains(logFiles, name) && !d.off {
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

// poweredLog wraps a Raft log, and saves a copy of its files after each write to simulate power
// cuts.
type poweredLog struct {
	*raftlog.Log
	d *poweredDrive
}

var _ guard.Watermark = (*poweredLog)(nil)

func (l *poweredLog) changed(err error) error {
	l.d.awaitNote(logFiles...)
	return err
}

func (l *poweredLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs appends entries. If Bugs.ForgetSync is set, a power cut loses the latest append.
func (l *poweredLog) StoreLogs(logs []*raft.Log) error {
	if l.d.bugs.ForgetSync {
		l.d.awaitNote(logFiles...)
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
	l.d.awaitNote(format.StateFile)
	return l.changed(l.Log.DeleteRange(from, to))
}

type poweredIdentity struct {
	durable.IdentityStore
	d *poweredDrive
}

func (i poweredIdentity) SaveIdentity(learn func(*disk.Identity)) error {
	err := i.IdentityStore.SaveIdentity(learn)
	i.d.note(format.IdentityFile)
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
	if (rep.Faults["power-cut"] == 0 || tornRecords.Load() == 0) && usesDefaultSeeds() {
		t.Errorf("%d power cuts tore %d records", rep.Faults["power-cut"], tornRecords.Load())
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
