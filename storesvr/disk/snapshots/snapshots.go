package snapshots

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	durable "github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// Snapshots wraps Raft's file snapshot store, and adds a checksum of each snapshot's metadata (such
// as index and membership). Raft itself verifies only the snapshot's data.
type Snapshots struct {
	*raft.FileSnapshotStore
	dir string
}

const (
	// SnapshotsDir is Raft's snapshot directory, and HalfSnapshot is the suffix of an unfinished
	// snapshot. snapshotMeta and snapshotState are the files in each snapshot.
	SnapshotsDir  = "snapshots"
	HalfSnapshot  = ".tmp"
	snapshotMeta  = "meta.json"
	snapshotState = "state.bin"
	snapshotSeal  = "meta.crc"
)

// Open opens the snapshot store in a data directory. It fails if a snapshot's metadata is corrupt.
func Open(dir string, retain int, log hclog.Logger) (*Snapshots, error) {
	s := &Snapshots{dir: filepath.Join(dir, SnapshotsDir)}
	_, leftovers, err := s.scan()
	if err != nil {
		return nil, err
	}
	for _, path := range leftovers {
		if err := os.RemoveAll(path); err != nil {
			return nil, &format.IOError{Path: path, Op: "remove", Err: err}
		}
	}
	// Raft makes its files readable by all, and a snapshot holds the cluster's internal key.
	if err := durable.MkdirPrivate(s.dir); err != nil {
		return nil, &format.IOError{Path: s.dir, Op: "restrict access", Err: err}
	}
	if s.FileSnapshotStore, err = raft.NewFileSnapshotStoreWithLogger(dir, retain, log); err != nil {
		return nil, &format.IOError{Path: s.dir, Op: "open", Err: err}
	}
	durable.Own(s.dir)
	return s, nil
}

// NewestIndex returns the log index of the newest snapshot in a data directory, or 0. It changes nothing.
func NewestIndex(dir string) (uint64, error) {
	newest, _, err := (&Snapshots{dir: filepath.Join(dir, SnapshotsDir)}).scan()
	return newest, err
}

// scan verifies the metadata of all snapshots. It also returns the paths of those that lack a file, which are
// left over from an interrupted deletion.
func (s *Snapshots) scan() (newest uint64, leftovers []string, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, nil, &format.IOError{Path: s.dir, Op: "list", Err: err}
	}
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), HalfSnapshot) {
			continue
		}
		dir := filepath.Join(s.dir, e.Name())
		lacks := func(name string) bool {
			_, err := os.Stat(filepath.Join(dir, name))
			return errors.Is(err, fs.ErrNotExist)
		}
		if lacks(snapshotMeta) || lacks(snapshotState) || lacks(snapshotSeal) {
			leftovers = append(leftovers, dir)
			continue
		}
		index, err := s.check(e.Name())
		if err != nil {
			return 0, nil, err
		}
		newest = max(newest, index)
	}
	return newest, leftovers, nil
}

// check verifies a snapshot's metadata, and returns its log index.
func (s *Snapshots) check(id string) (uint64, error) {
	path := filepath.Join(s.dir, id, snapshotMeta)
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, &format.IOError{Path: path, Op: "read", Err: err}
	}
	var m struct {
		raft.SnapshotMeta
		CRC []byte // checksum of the state file, which Raft verifies
	}
	if err := json.Unmarshal(b, &m); err != nil {
		return 0, &format.CorruptError{Path: path, What: "snapshot metadata", Err: err}
	}
	if m.ID != id {
		return 0, &format.CorruptError{Path: path, What: fmt.Sprintf("its metadata names %q", m.ID)}
	}
	return m.Index, s.verify(&m.SnapshotMeta)
}

func (s *Snapshots) verify(m *raft.SnapshotMeta) error {
	path := filepath.Join(s.dir, m.ID, snapshotSeal)
	found, err := os.ReadFile(path)
	if err != nil {
		return &format.IOError{Path: path, Op: "read", Err: err}
	}
	if string(found) != sealOf(m) {
		return &format.CorruptError{Path: filepath.Join(s.dir, m.ID, snapshotMeta), What: "snapshot metadata", Err: format.ErrChecksum}
	}
	return nil
}

func sealOf(m *raft.SnapshotMeta) string {
	b := fmt.Appendf(nil, "%d %s %d %d %d %d ", m.Version, m.ID, m.Index, m.Term, m.ConfigurationIndex, m.Size)
	return fmt.Sprintf("%08x\n", crc32.Checksum(append(b, raft.EncodeConfiguration(m.Configuration)...), format.Castagnoli))
}

// Create begins a snapshot.
func (s *Snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cindex uint64, tr raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(v, index, term, c, cindex, tr)
	if err != nil {
		return nil, err
	}
	durable.Own(filepath.Join(s.dir, sink.ID()+HalfSnapshot))
	return &sealingSink{SnapshotSink: sink, dir: s.dir, meta: raft.SnapshotMeta{
		Version: v, ID: sink.ID(), Index: index, Term: term, Configuration: c, ConfigurationIndex: cindex,
	}}, nil
}

// sealingSink writes the metadata checksum before Raft renames the snapshot to its final name.
type sealingSink struct {
	raft.SnapshotSink
	dir    string
	meta   raft.SnapshotMeta
	sealed bool
}

func (s *sealingSink) Write(b []byte) (int, error) {
	n, err := s.SnapshotSink.Write(b)
	before := s.meta.Size
	s.meta.Size += int64(n)
	if err == nil && before/syncBytes != s.meta.Size/syncBytes {
		err = s.sync()
	}
	return n, err
}

// syncBytes is how often a snapshot is synced while it is written. One sync at the end would hold up
// the Raft log's for as long as the disk needs for the whole snapshot.
const syncBytes = 2 << 20

func (s *sealingSink) sync() error {
	f, err := os.OpenFile(filepath.Join(s.dir, s.ID()+HalfSnapshot, snapshotState), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (s *sealingSink) Close() error {
	if !s.sealed {
		path := filepath.Join(s.dir, s.ID()+HalfSnapshot, snapshotSeal)
		if err := format.WriteAtomic(path, []byte(sealOf(&s.meta))); err != nil {
			return errors.Join(err, s.Cancel())
		}
		s.sealed = true
	}
	return s.SnapshotSink.Close()
}

// Open verifies a snapshot's state and metadata, and opens it for reading.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, r, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, &format.CorruptError{Path: filepath.Join(s.dir, id), What: "the snapshot cannot be read", Err: err}
	}
	if err := s.verify(m); err != nil {
		return nil, nil, errors.Join(err, r.Close())
	}
	return m, r, nil
}
