package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// defaultCorruptionTrials is the number of corruptions that each test tries. SEQSVR_ROT_FLIPS
// overrides it.
const defaultCorruptionTrials = 300

type dirFixture struct {
	files   map[string][]byte // file contents without trailing zeros, which fill most of a bbolt file
	sizes   map[string]int64
	applied uint64
	records map[terms.Key]state.Record
	gaps    map[terms.Key][]state.Gap
	absent  []terms.Key
	// the term of each log entry by index, and the term of the last vote
	log  map[uint64]uint64
	vote uint64
	snap raft.SnapshotMeta
}

var fixtureMembers = raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "a:1"}, {ID: "n2", Address: "a:2"}, {ID: "n3", Address: "a:3"}}}

// newDirFixture builds a directory whose files have pages of every kind, including free pages with
// stale data.
func newDirFixture(t *testing.T) *dirFixture {
	s := &dirFixture{records: map[terms.Key]state.Record{}, gaps: map[terms.Key][]state.Gap{}, log: map[uint64]uint64{}, files: map[string][]byte{}, sizes: map[string]int64{}}
	dir := t.TempDir()
	d, err := OpenDir(dir, testIdentity, Options{FlushKeys: 1 << 20})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	r := testenv.Rand(1, 2)
	m := testMeta()
	for i := range m.Sections {
		m.Sections[i].Epoch = 1
	}
	for round := range uint64(6) {
		for range 700 {
			k := uid(r.Uint64N(600) << 10)
			if r.IntN(3) == 0 {
				k = terms.Key{Space: 2, Hi: r.Uint64N(1500) << 50, Lo: 7}
			}
			if r.IntN(8) == 0 {
				d.State.Delete(k)
				delete(s.records, k)
				delete(s.gaps, k)
				continue
			}
			s.records[k] = state.Record{Floor: terms.Seq(100 * (round + 1)), Bound: terms.Seq(100*(round+1) + 7), Epoch: 1}
			d.State.Put(k, s.records[k])
			if r.IntN(4) == 0 {
				s.gaps[k] = []state.Gap{{From: 1, To: terms.Seq(round + 1), Cause: state.CauseAdvance}}
				d.State.PutGaps(k, s.gaps[k])
			}
		}
		s.applied = 40 * (round + 1)
		d.State.Commit(s.applied, m)
		must(d.State.Flush(t.Context(), s.applied, m))
		var logs []*raft.Log
		for i := s.applied - 39; i <= s.applied+20; i++ {
			s.log[i] = round + 1
			logs = append(logs, &raft.Log{Index: i, Term: round + 1, Data: bytes.Repeat([]byte("n"), r.IntN(300))})
		}
		if round > 0 {
			must(d.Log.DeleteRange(s.applied-39, s.applied-20)) // simulate a new leader overwriting entries
		}
		for part := range slices.Chunk(logs, 7) {
			must(d.Log.StoreLogs(part))
		}
		s.vote = round + 1
		must(d.Log.SetUint64([]byte("LastVoteTerm"), s.vote))
	}
	snaps, err := snapshots.Open(dir, 2, hclog.NewNullLogger())
	must(err)
	_, tr := raft.NewInmemTransport("a:1")
	sink, err := snaps.Create(1, s.applied, 6, fixtureMembers, 1, tr)
	must(err)
	v, err := d.State.Snapshot(s.applied, m)
	must(err)
	_, err = snapshots.Write(sink, v)
	must(err)
	v.Close()
	must(sink.Close())
	list, err := snaps.List()
	must(err)
	s.snap = *list[0]
	must(d.SaveIdentity(func(id *Identity) { id.ClusterID, id.BootstrapID, id.Joined = "id-1", "life-1", true }))
	must(d.Close())
	must(filepath.Walk(dir, func(path string, fi os.FileInfo, err error) error {
		if err != nil || fi.IsDir() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err == nil {
			var b []byte
			b, err = os.ReadFile(path)
			s.files[name], s.sizes[name] = bytes.Clone(bytes.TrimRight(b, "\x00")), fi.Size()
		}
		return err
	}))
	for n := range uint64(600) {
		for _, k := range []terms.Key{uid(n << 10), uid(n<<10 | 300), {Space: 2, Hi: n << 50, Lo: 7}, {Space: 2, Hi: n << 50, Lo: 8}} {
			if _, ok := s.records[k]; !ok {
				s.absent = append(s.absent, k)
			}
		}
	}
	return s
}

// write writes the fixture's files to a directory, substituting the given contents for the named
// file.
func (s *dirFixture) write(t *testing.T, dir, file string, other []byte) {
	t.Helper()
	for name, b := range s.files {
		if name == file {
			b = other
		}
		path := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if err == nil {
			err = os.WriteFile(path, b, 0o600)
		}
		if err == nil {
			err = os.Truncate(path, s.sizes[name])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// damage flips one bit or overwrites up to 16 bytes, starting at a random nonzero byte.
func damage(r *rand.Rand, good []byte) (bad []byte, what string) {
	at := r.IntN(len(good))
	for good[at] == 0 {
		at = r.IntN(len(good))
	}
	bad = bytes.Clone(good)
	if r.IntN(3) > 0 {
		bit := r.IntN(8)
		bad[at] ^= 1 << bit
		return bad, fmt.Sprintf("bit %d of byte %d", bit, at)
	}
	n := min(1+r.IntN(16), len(good)-at)
	for i := range n {
		bad[at+i] = byte(r.Uint32())
	}
	return bad, fmt.Sprintf("%d bytes from %d", n, at)
}

// catchPanic runs f and returns its error. Like the state machine, it converts a panic to an error.
func catchPanic(t *testing.T, f func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			var ok bool
			if err, ok = r.(error); !ok {
				t.Fatalf("panic: %v", r)
			}
		}
	}()
	return f()
}

// openAndRead opens the directory, reads everything, and returns the first error. Any data that is
// read without an error must be correct.
func (s *dirFixture) openAndRead(t *testing.T, dir string) error {
	id, ok, err := LoadIdentity(dir)
	if err == nil && (!ok || !id.Joined || id.ClusterID != "id-1") {
		t.Errorf("the identity is %+v", id)
	}
	d, err := OpenDir(dir, testIdentity, Options{})
	if err != nil {
		return err
	}
	err = catchPanic(t, func() error { return s.read(t, d) })
	if err == nil {
		err = s.readSnapshot(t, dir)
	}
	return errors.Join(err, d.Close())
}

func (s *dirFixture) read(t *testing.T, d *Dir) error {
	applied, meta, err := d.State.Load()
	if err != nil {
		return err
	}
	if applied < s.applied || meta == nil {
		t.Errorf("applied is %d", applied)
	}
	s.readState(t, d.State)
	return s.readLog(t, d.Log)
}

// readAhead checks that a batch lookup finds the right record of a key, or leaves the key out.
func (s *dirFixture) readAhead(t *testing.T, st *Store) {
	keys := slices.AppendSeq(slices.Clone(s.absent), maps.Keys(s.records))
	slices.SortFunc(keys, terms.Key.Compare)
	for _, l := range slices.Concat(lookUpTogether(st, keys, scatteredInCache), lookUpTogether(st, keys, inKeyOrder)) {
		want, exists := s.records[l.key]
		if l.isDone() && ((l.found.kind == present) != exists || l.found.record != want) {
			t.Errorf("key %v was read ahead as %+v, want %+v", l.key, l.found, want)
		}
	}
}

func (s *dirFixture) readState(t *testing.T, st *Store) {
	s.readAhead(t, st)
	for k, want := range s.records {
		if got, ok := st.Get(k); !ok || got != want {
			t.Errorf("key %v: %+v %v, want %+v", k, got, ok, want)
		}
		if got := st.Gaps(k); !slices.Equal(got, s.gaps[k]) {
			t.Errorf("gaps of key %v: %v, want %v", k, got, s.gaps[k])
		}
	}
	for _, k := range s.absent {
		if got, ok := st.Get(k); ok {
			t.Errorf("key %v was never there: %+v", k, got)
		}
	}
	if n := len(readAll(st, Filter{}, 500)); n != len(s.records) {
		t.Errorf("a scan finds %d records of %d", n, len(s.records))
	}
}

func (s *dirFixture) readLog(t *testing.T, log *raftlog.Log) error {
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	for i, term := range s.log {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil {
			return err
		}
		if l.Term != term || last < i {
			t.Errorf("entry %d of %d is of term %d, want %d", i, last, l.Term, term)
		}
	}
	vote, err := log.GetUint64([]byte("LastVoteTerm"))
	if err == nil && vote != s.vote {
		t.Errorf("voted in term %d, want %d", vote, s.vote)
	}
	return err
}

func (s *dirFixture) readSnapshot(t *testing.T, dir string) error {
	snaps, err := snapshots.Open(dir, 2, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	list, err := snaps.List()
	if err != nil || len(list) != 1 {
		t.Errorf("snapshots: %v, %v", list, err)
		return err
	}
	m, r, err := snaps.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer r.Close()
	if m.Index != s.snap.Index || m.Term != s.snap.Term || m.ConfigurationIndex != 1 || !slices.Equal(m.Configuration.Servers, fixtureMembers.Servers) {
		t.Errorf("the snapshot is %+v", m)
	}
	sum, err := readStream(r, state.NewMapKeys())
	if err == nil && sum.Records != uint64(len(s.records)) {
		t.Errorf("the snapshot has %d records of %d", sum.Records, len(s.records))
	}
	_, _ = io.Copy(io.Discard, r)
	return err
}

func (s *dirFixture) change(t *testing.T, d *Dir) error {
	_, meta, err := d.State.Load()
	if err != nil {
		return err
	}
	last, err := d.Log.LastIndex()
	if err != nil {
		return err
	}
	for i := range uint64(2) {
		for n := range uint64(100) {
			for _, k := range []terms.Key{uid(n<<10 | 1<<9), {Space: 2, Hi: n<<52 | 5, Lo: 9}} {
				if i == 0 {
					d.State.Put(k, rec(1))
				} else {
					d.State.Delete(k)
				}
			}
		}
		index := s.applied + i + 1
		d.State.Commit(index, meta)
		if err := d.State.Flush(t.Context(), index, meta); err != nil {
			return err
		}
		if err := d.Log.StoreLog(&raft.Log{Index: last + i + 1, Term: 9, Data: make([]byte, 5000)}); err != nil {
			return err
		}
	}
	return nil
}

func isTypedDiskError(err error) bool {
	return errors.As(err, new(*format.CorruptError)) || errors.As(err, new(*format.RefusedError)) || errors.As(err, new(*format.MissingError)) || errors.As(err, new(*format.SnapshotError))
}

func corruptionTrials(t *testing.T) int {
	v := os.Getenv("SEQSVR_ROT_FLIPS")
	if v == "" {
		return defaultCorruptionTrials
	}
	n, err := strconv.Atoi(v)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// After random bytes in a stopped node's files are corrupted, the node must either report an error
// or have lost nothing, even after further writes.
func TestCorruptionInClosedFilesIsDetectedOrHarmless(t *testing.T) {
	testenv.Long(t)
	s := newDirFixture(t)
	names := slices.Sorted(maps.Keys(s.files))
	names = slices.DeleteFunc(names, func(n string) bool { return len(s.files[n]) == 0 })
	refused, harmless := map[string]int{}, map[string]int{}
	r := testenv.Rand(3, 4)
	for i := range corruptionTrials(t) {
		name := format.StateFile
		if i%2 == 0 {
			name = names[i/2%len(names)]
		}
		bad, what := damage(r, s.files[name])
		dir := filepath.Join(t.TempDir(), strconv.Itoa(i))
		s.write(t, dir, name, bad)
		err := s.openAndRead(t, dir)
		if err == nil {
			d, oerr := OpenDir(dir, testIdentity, Options{})
			if oerr != nil {
				t.Fatal(oerr)
			}
			err = errors.Join(catchPanic(t, func() error { return s.change(t, d) }), d.Close())
			if err == nil {
				err = s.openAndRead(t, dir)
			}
			if err != nil {
				t.Errorf("%s, %s: it was sound until it was written to: %v", name, what, err)
			}
		}
		if err == nil {
			harmless[name]++
		} else {
			refused[name]++
			if !isTypedDiskError(err) {
				t.Errorf("%s, %s: %T %v", name, what, err, err)
			}
		}
		if t.Failed() {
			t.Fatalf("%s, %s", name, what)
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("refused %v, without effect %v", refused, harmless)
}

func TestCorruptionInOpenFilesIsDetectedOrHarmless(t *testing.T) {
	testenv.Long(t)
	s := newDirFixture(t)
	found, harmless := map[string]int{}, map[string]int{}
	r := testenv.Rand(5, 6)
	for i := range corruptionTrials(t) {
		name := []string{format.StateFile, format.RaftFile}[i%2]
		bad, what := damage(r, s.files[name])
		dir := filepath.Join(t.TempDir(), strconv.Itoa(i))
		s.write(t, dir, "", nil)
		d, err := OpenDir(dir, testIdentity, Options{})
		if err != nil {
			t.Fatal(err)
		}
		writeInto(t, filepath.Join(dir, name), bad)
		err = catchPanic(t, func() error { return s.read(t, d) })
		if err == nil {
			err = catchPanic(t, func() error { return s.change(t, d) })
		}
		if err == nil {
			err = catchPanic(t, func() error { return s.read(t, d) })
		}
		if err == nil {
			harmless[name]++
		} else if found[name]++; !isTypedDiskError(err) {
			t.Errorf("%T %v", err, err)
		}
		within(t, "closing", func() { _ = d.Close() })
		if t.Failed() {
			t.Fatalf("%s, %s: %v", name, what, err)
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("found %v, without effect %v", found, harmless)
}

// A corrupt child pointer can lead to any page, including a stale page or a page of another bucket.
func TestLookupDetectsCorruptChildPointer(t *testing.T) {
	testenv.Long(t)
	s := newDirFixture(t)
	dir := t.TempDir()
	s.write(t, dir, "", nil)
	d, err := OpenDir(dir, testIdentity, Options{})
	if err != nil {
		t.Fatal(err)
	}
	good := s.files[format.StateFile]
	size, free := d.State.db.Info().PageSize, d.State.free.Load().Bits
	var numbers []int // file offsets of the child pointers in branch pages
	var leaves []uint64
	for id := 2; id < len(good)/size; id++ {
		switch p := format.ParsePage(good[id*size:]); {
		case p.Id != uint64(id):
		case p.Kind == format.LeafPage:
			leaves = append(leaves, p.Id)
		case p.Kind == format.BranchPage && free[id/64]>>(id%64)&1 == 0:
			for i := range p.Count {
				numbers = append(numbers, id*size+format.BoltPageHeader+i*format.PageEntry+8)
			}
		}
	}
	found := 0
	r := testenv.Rand(7, 8)
	for range corruptionTrials(t) {
		at, leaf := numbers[r.IntN(len(numbers))], leaves[r.IntN(len(leaves))]
		bad := bytes.Clone(good)
		binary.NativeEndian.PutUint64(bad[at:], leaf)
		writeInto(t, filepath.Join(dir, format.StateFile), bad)
		d.State.last.invalidate(false)
		s.readAhead(t, d.State)
		errs := 0
		try := func(read func()) {
			if catchPanic(t, func() error { read(); return nil }) != nil {
				errs++
			}
		}
		for k, want := range s.records {
			try(func() {
				if got, ok := d.State.Get(k); !ok || got != want {
					t.Errorf("key %v: %+v %v, want %+v", k, got, ok, want)
				}
			})
			try(func() {
				if got := d.State.Gaps(k); !slices.Equal(got, s.gaps[k]) {
					t.Errorf("gaps of key %v: %v, want %v", k, got, s.gaps[k])
				}
			})
		}
		if t.Failed() {
			t.Fatalf("page %d is in the place of %d", leaf, binary.NativeEndian.Uint64(good[at:]))
		}
		found += min(errs, 1)
	}
	if found == 0 {
		t.Error("nothing was found")
	}
	t.Logf("%d pages led astray", found)
	within(t, "closing", func() { _ = d.Close() })
}

// The test corrupts the page that lists the buckets, which every transaction reads.
func TestStoreCanStillBeClosedAfterRootPageIsCorrupted(t *testing.T) {
	s := newDirFixture(t)
	dir := t.TempDir()
	s.write(t, dir, "", nil)
	d, err := OpenDir(dir, testIdentity, Options{})
	if err != nil {
		t.Fatal(err)
	}
	flip(t, filepath.Join(dir, format.StateFile), format.BucketRecords)
	d.State.last.invalidate(false)
	if err := catchPanic(t, func() error { d.State.Get(uid(0)); return nil }); !errors.As(err, new(*format.CorruptError)) {
		t.Errorf("read: %v", err)
	}
	within(t, "closing", func() { _ = d.Close() })
}
