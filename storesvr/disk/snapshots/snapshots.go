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
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
)

// Snapshots are Raft's own, in files. Raft checks the state in each when it is opened, but
// not what it keeps beside it: the entry that it is of, and who the members are. Here that
// has a checksum, in a file of its own.
type Snapshots struct {
	*raft.FileSnapshotStore
	dir string
}

const (
	// SnapshotsDir and HalfSnapshot are how Raft names its snapshots, the other two what is in each.
	SnapshotsDir  = "snapshots"
	HalfSnapshot  = ".tmp"
	snapshotMeta  = "meta.json"
	snapshotState = "state.bin"
	// snapshotSeal has the checksum.
	snapshotSeal = "meta.crc"
)

// Open opens those of a node's directory. A damaged one is refused.
func Open(dir string, retain int, log hclog.Logger) (*Snapshots, error) {
	s := &Snapshots{dir: filepath.Join(dir, SnapshotsDir)}
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, &files.IOError{Path: s.dir, Op: "list", Err: err}
	}
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), HalfSnapshot) {
			continue
		}
		if err := s.check(e.Name()); err != nil {
			return nil, err
		}
	}
	if s.FileSnapshotStore, err = raft.NewFileSnapshotStoreWithLogger(dir, retain, log); err != nil {
		return nil, &files.IOError{Path: s.dir, Op: "open", Err: err}
	}
	return s, nil
}

// check verifies a snapshot that nobody writes. One of which a file is gone was being
// removed when the process died, and goes whole.
func (s *Snapshots) check(id string) error {
	dir := filepath.Join(s.dir, id)
	for _, f := range []string{snapshotMeta, snapshotState, snapshotSeal} {
		if _, err := os.Stat(filepath.Join(dir, f)); errors.Is(err, fs.ErrNotExist) {
			if err := os.RemoveAll(dir); err != nil {
				return &files.IOError{Path: dir, Op: "remove", Err: err}
			}
			return nil
		}
	}
	path := filepath.Join(dir, snapshotMeta)
	b, err := os.ReadFile(path)
	if err != nil {
		return &files.IOError{Path: path, Op: "read", Err: err}
	}
	var m struct {
		raft.SnapshotMeta
		CRC []byte // of the state; Raft compares it
	}
	if err := json.Unmarshal(b, &m); err != nil {
		return &files.CorruptError{Path: path, What: "snapshot metadata", Err: err}
	}
	if m.ID != id {
		return &files.CorruptError{Path: path, What: fmt.Sprintf("its metadata names %q", m.ID)}
	}
	return s.verify(&m.SnapshotMeta)
}

func (s *Snapshots) verify(m *raft.SnapshotMeta) error {
	path := filepath.Join(s.dir, m.ID, snapshotSeal)
	found, err := os.ReadFile(path)
	if err != nil {
		return &files.IOError{Path: path, Op: "read", Err: err}
	}
	if string(found) != sealOf(m) {
		return &files.CorruptError{Path: filepath.Join(s.dir, m.ID, snapshotMeta), What: "snapshot metadata", Err: files.ErrChecksum}
	}
	return nil
}

func sealOf(m *raft.SnapshotMeta) string {
	b := fmt.Appendf(nil, "%d %s %d %d %d %d ", m.Version, m.ID, m.Index, m.Term, m.ConfigurationIndex, m.Size)
	return fmt.Sprintf("%08x\n", crc32.Checksum(append(b, raft.EncodeConfiguration(m.Configuration)...), files.Castagnoli))
}

// Create begins a snapshot.
func (s *Snapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cindex uint64, tr raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(v, index, term, c, cindex, tr)
	if err != nil {
		return nil, err
	}
	return &sealingSink{SnapshotSink: sink, dir: s.dir, meta: raft.SnapshotMeta{
		Version: v, ID: sink.ID(), Index: index, Term: term, Configuration: c, ConfigurationIndex: cindex,
	}}, nil
}

// sealingSink adds the checksum before Raft gives the snapshot its name.
type sealingSink struct {
	raft.SnapshotSink
	dir    string
	meta   raft.SnapshotMeta
	sealed bool
}

func (s *sealingSink) Write(b []byte) (int, error) {
	n, err := s.SnapshotSink.Write(b)
	s.meta.Size += int64(n)
	return n, err
}

func (s *sealingSink) Close() error {
	if !s.sealed {
		path := filepath.Join(s.dir, s.ID()+HalfSnapshot, snapshotSeal)
		if err := files.WriteAtomic(path, []byte(sealOf(&s.meta))); err != nil {
			return errors.Join(err, s.Cancel())
		}
		s.sealed = true
	}
	return s.SnapshotSink.Close()
}

// Open reads a snapshot after all of it was verified.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, r, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, &files.CorruptError{Path: filepath.Join(s.dir, id), What: "the snapshot cannot be read", Err: err}
	}
	if err := s.verify(m); err != nil {
		return nil, nil, errors.Join(err, r.Close())
	}
	return m, r, nil
}
