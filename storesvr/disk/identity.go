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

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/upgrade"
	"github.com/seqsvr/seqsvr/storesvr/disk/wal"
)

// FormatVersion is the format of the data directory, which covers the identity file and the log's
// framing. The state file has its own version, format.StateFormat.
const FormatVersion = 4

// isCurrent reports whether a directory of the given format is used without a conversion. The two
// formats differ only in raft.wal. A directory gets the second from Dir.EnableWAL, so that a rollback
// works until then.
func isCurrent(format int) bool { return format == FormatVersion || format == wal.DirectoryFormat }

// Identity records which cluster, Set and node a data directory belongs to.
type Identity struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	Set     string `json:"set"`
	Node    string `json:"node"`
	// ClusterID is empty until this node has applied the Set's first command.
	ClusterID string `json:"cluster_id,omitempty"`
	// BootstrapID is the Set's bootstrap ID. It is empty until the node learns the ID.
	BootstrapID string `json:"founding,omitempty"`
	// Formatted is set once state.db and raft.db have been created. From then on, a missing file
	// means data loss.
	Formatted bool `json:"formatted"`
	// Joined is set once the node has bootstrapped the Set or caught up with a leader, so that its
	// votes and acknowledgments can be trusted. It is false in a new or wiped directory.
	Joined bool `json:"joined"`
	// Discard, if not empty, is the reason why the next start must quarantine the data files and
	// fetch the state from the other stores.
	Discard string `json:"discard,omitempty"`
	// SupersededBy is the bootstrap ID of a recovery that the Set has had without this store. The store
	// then never starts again, because it could not learn that a second time if it reached nobody.
	SupersededBy string `json:"superseded_by,omitempty"`
	// Followed is set once the node has received data from a leader. From then on, the leader may
	// have relied on this node's copy to commit an entry.
	Followed bool `json:"followed,omitempty"`
	// Marks holds random tokens that let peers detect a rollback of this directory. See Mark.
	Marks Marks `json:"marks,omitempty"`
	// Seen holds the latest Mark received from each peer, to detect a peer that restarts with old
	// data.
	Seen map[string]Mark `json:"seen,omitempty"`
}

// Learn applies the callback to a copy of the identity and returns the copy. It fails if the
// callback changes a name or an ID that was already set.
func (id Identity) Learn(change func(*Identity)) (Identity, error) {
	next := id
	next.Seen = maps.Clone(id.Seen)
	change(&next)
	next.ClusterID, next.BootstrapID = cmp.Or(next.ClusterID, id.ClusterID), cmp.Or(next.BootstrapID, id.BootstrapID)
	return next, next.Check("", id)
}

type identityFile struct {
	Identity
	Checksum string `json:"checksum"`
}

func (id Identity) checksum() (string, error) {
	b, err := json.Marshal(id)
	if err != nil {
		return "", fmt.Errorf("encode identity: %w", err)
	}
	return fmt.Sprintf("%08x", crc32.Checksum(b, format.Castagnoli)), nil
}

// LoadIdentity reads dir's identity; ok is false when there is none.
func LoadIdentity(dir string) (id Identity, ok bool, err error) {
	path := filepath.Join(dir, format.IdentityFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, false, nil
	}
	if err != nil {
		return Identity{}, false, &format.IOError{Path: path, Op: "read", Err: err}
	}
	// Check the format version before decoding the rest, so that a newer file is not reported as
	// corrupt.
	var f struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(b, &f); err != nil {
		return Identity{}, false, &format.CorruptError{Path: path, What: "not an identity", Err: err}
	}
	if !isCurrent(f.Format) && !upgrade.Supports(f.Format) {
		return Identity{}, false, format.WrongFormat(path, f.Format, wal.DirectoryFormat)
	}
	var whole identityFile
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	err = d.Decode(&whole)
	if f.Format == 1 && whole.Checksum == "" { // format 1 had no checksum and no bootstrap ID
		whole.BootstrapID = upgrade.BootstrapID(whole.ClusterID, whole.Set)
	} else if err == nil {
		var sum string
		if sum, err = whole.checksum(); err == nil && sum != whole.Checksum {
			err = format.ErrChecksum
		}
	}
	if err != nil {
		return Identity{}, false, &format.CorruptError{Path: path, What: "not an identity", Err: err}
	}
	return whole.Identity, true, nil
}

// Check returns an error if the identity differs from the expected one. The cluster ID and
// bootstrap ID are compared only if both sides have them.
func (id Identity) Check(dir string, want Identity) error {
	path := filepath.Join(dir, format.IdentityFile)
	const remedy = "correct the setting, or point the node at its own directory"
	for _, c := range []struct{ what, found, want string }{
		{"cluster", id.Cluster, want.Cluster},
		{"set", id.Set, want.Set},
		{"node", id.Node, want.Node},
	} {
		if c.found != c.want {
			return &format.RefusedError{Path: path, What: c.what, Found: c.found, Want: c.want, Remedy: remedy}
		}
	}
	for _, c := range []struct{ what, found, want string }{
		{"cluster id", id.ClusterID, want.ClusterID},
		{"founding", id.BootstrapID, want.BootstrapID},
	} {
		if c.found != "" && c.want != "" && c.found != c.want {
			return &format.RefusedError{Path: path, What: c.what, Found: c.found, Want: c.want, Remedy: remedy}
		}
	}
	return nil
}

// Save writes the identity file atomically.
func (id Identity) Save(dir string) error {
	sum, err := id.checksum()
	if err != nil {
		return err
	}
	b, err := json.MarshalIndent(identityFile{id, sum}, "", "  ")
	if err != nil {
		return fmt.Errorf("encode identity: %w", err)
	}
	return format.WriteAtomic(filepath.Join(dir, format.IdentityFile), append(b, '\n'))
}

const marksMax = 16

// Mark is a generation token: a random ID that reveals when a data directory was rolled back or
// wiped. A node saves a new one at each start and periodically, and sends it to its peers. A
// rolled-back directory lacks the token that the peers saw last.
type Mark struct {
	// Number is the token's sequence number, starting at 1. The zero Mark means no token.
	Number uint64 `json:"number"`
	ID     string `json:"id"`
}

// Marks lists the most recent tokens that a data directory generated to detect a rollback. They are
// numbered consecutively, oldest first.
type Marks []Mark

// Last returns the newest token, or the zero Mark if there is none.
func (m Marks) Last() Mark {
	if len(m) == 0 {
		return Mark{}
	}
	return m[len(m)-1]
}

// Remember reports whether the list includes a Mark that this node once sent to a peer. If not, the
// node's data directory was rolled back or wiped.
func (m Marks) Remember(seen Mark) bool {
	if seen.Number > m.Last().Number {
		return false
	}
	for _, k := range m {
		if k.Number == seen.Number {
			return k == seen
		}
	}
	return true // too old to still be in the list, so assume that it is valid
}

// Next returns a copy of the list with a new Mark appended. The oldest is dropped if the list is
// full.
func (m Marks) Next() Marks {
	next := append(m[:len(m):len(m)], Mark{Number: m.Last().Number + 1, ID: rand.Text()})
	return next[max(0, len(next)-marksMax):]
}

// After restarts the list once a rollback has been detected. It returns a single new Mark, numbered
// higher than the argument and every Mark in m.
func (m Marks) After(forgotten Mark) Marks {
	return Marks{{Number: max(m.Last().Number, forgotten.Number) + 1, ID: rand.Text()}}
}
