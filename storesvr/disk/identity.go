package disk

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/internal/upgrade"
)

// FormatVersion is of the directory: identity and the log's framing. See StateFormat, too.
const FormatVersion = 4

// Identity says whose directory it is.
type Identity struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	Set     string `json:"set"`
	Node    string `json:"node"`
	// ClusterID is "" until the Genesis was applied here.
	ClusterID string `json:"cluster_id,omitempty"`
	// Founding is the id of the Set's life, "" until then too.
	Founding string `json:"founding,omitempty"`
	// Formatted: state.db and raft.db were made. From then on a missing one is a loss.
	Formatted bool `json:"formatted"`
	// Joined: the node remembers for whom it voted and what it acknowledged, as it has
	// founded the Set or caught up with a leader. False on a new or a wiped directory.
	Joined bool `json:"joined"`
	// Discard says why the next start puts the files aside, to take everything from the other stores.
	Discard string `json:"discard,omitempty"`
	// Followed: a leader has given the node something, so that what the directory has may
	// count, although it has not caught up yet.
	Followed bool `json:"followed,omitempty"`
	// Marks are the directory's own.
	Marks Marks `json:"marks,omitempty"`
	// Seen has the last mark of each peer's directory that the node was told.
	Seen map[string]Mark `json:"seen,omitempty"`
}

// Learn is the identity with a change. What is known of the cluster is never replaced.
func (id Identity) Learn(change func(*Identity)) (Identity, error) {
	next := id
	next.Seen = maps.Clone(id.Seen)
	change(&next)
	next.ClusterID, next.Founding = cmp.Or(next.ClusterID, id.ClusterID), cmp.Or(next.Founding, id.Founding)
	return next, next.Check("", id)
}

// identityFile is an identity with the checksum of its encoding.
type identityFile struct {
	Identity
	Checksum string `json:"checksum"`
}

func (id Identity) checksum() (string, error) {
	b, err := json.Marshal(id)
	if err != nil {
		return "", fmt.Errorf("encode identity: %w", err)
	}
	return fmt.Sprintf("%08x", crc32.Checksum(b, files.Castagnoli)), nil
}

// LoadIdentity reads dir's identity; ok is false when there is none.
func LoadIdentity(dir string) (id Identity, ok bool, err error) {
	path := filepath.Join(dir, files.IdentityFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, false, nil
	}
	if err != nil {
		return Identity{}, false, &files.IOError{Path: path, Op: "read", Err: err}
	}
	// The format alone first: a newer one may have fields that we do not know.
	var f struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(b, &f); err != nil {
		return Identity{}, false, &files.CorruptError{Path: path, What: "not an identity", Err: err}
	}
	if f.Format != FormatVersion && !upgrade.Supports(f.Format) {
		return Identity{}, false, files.WrongFormat(path, f.Format, FormatVersion)
	}
	var whole identityFile
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	err = d.Decode(&whole)
	if f.Format == 1 && whole.Checksum == "" { // that format had no checksum and no bootstrap ID
		whole.Founding = upgrade.BootstrapID(whole.ClusterID, whole.Set)
	} else if err == nil {
		var sum string
		if sum, err = whole.checksum(); err == nil && sum != whole.Checksum {
			err = files.ErrChecksum
		}
	}
	if err != nil {
		return Identity{}, false, &files.CorruptError{Path: path, What: "not an identity", Err: err}
	}
	return whole.Identity, true, nil
}

// Check refuses an identity other than the wanted one. An empty ClusterID or Founding on either side is not compared.
func (id Identity) Check(dir string, want Identity) error {
	path := filepath.Join(dir, files.IdentityFile)
	const remedy = "point the node at its own directory, or give it an empty one"
	for _, c := range []struct{ what, found, want string }{
		{"cluster", id.Cluster, want.Cluster},
		{"set", id.Set, want.Set},
		{"node", id.Node, want.Node},
	} {
		if c.found != c.want {
			return &files.RefusedError{Path: path, What: c.what, Found: c.found, Want: c.want, Remedy: remedy}
		}
	}
	for _, c := range []struct{ what, found, want string }{
		{"cluster id", id.ClusterID, want.ClusterID},
		{"founding", id.Founding, want.Founding},
	} {
		if c.found != "" && c.want != "" && c.found != c.want {
			return &files.RefusedError{Path: path, What: c.what, Found: c.found, Want: c.want, Remedy: remedy}
		}
	}
	return nil
}

// Save writes the identity so that after a crash there is the old one or the new one.
func (id Identity) Save(dir string) error {
	sum, err := id.checksum()
	if err != nil {
		return err
	}
	b, err := json.MarshalIndent(identityFile{id, sum}, "", "  ")
	if err != nil {
		return fmt.Errorf("encode identity: %w", err)
	}
	return files.WriteAtomic(filepath.Join(dir, files.IdentityFile), append(b, '\n'))
}

// marksMax is how many marks a directory keeps.
const marksMax = 16

// Mark is a random id that a node gives its directory at each start, and now and then
// later. The node tells its peers, who remember the last one. A directory that lacks a mark
// which a peer has seen is an old copy, or was wiped.
type Mark struct {
	// Number grows by one with each mark; 0: there is none.
	Number uint64 `json:"number"`
	ID     string `json:"id"`
}

// Marks are the newest of one directory, in ascending order without a gap.
type Marks []Mark

// Last is the newest one.
func (m Marks) Last() Mark {
	if len(m) == 0 {
		return Mark{}
	}
	return m[len(m)-1]
}

// Remember tells whether a mark that a peer has seen is one of the directory's.
func (m Marks) Remember(seen Mark) bool {
	if seen.Number > m.Last().Number {
		return false
	}
	for _, k := range m {
		if k.Number == seen.Number {
			return k == seen
		}
	}
	return true // it is older than those that are kept
}

// Next has one more.
func (m Marks) Next() Marks {
	next := append(m[:len(m):len(m)], Mark{Number: m.Last().Number + 1, ID: rand.Text()})
	return next[max(0, len(next)-marksMax):]
}

// After begins anew above a mark that was forgotten, and so above all that came before it.
func (m Marks) After(forgotten Mark) Marks {
	return Marks{{Number: max(m.Last().Number, forgotten.Number) + 1, ID: rand.Text()}}
}
