package backup

import (
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// newerFields is the metadata that would make a snapshot unreadable for an older seqctl. It is
// stored in the backup's JSON header instead, where unknown fields are ignored.
type newerFields struct {
	Version  uint32         `json:"version"`
	Recovery state.Recovery `json:"recovery"`
	// Spaces holds the full definition of each key space that the older backup format cannot
	// represent.
	Spaces []terms.Space `json:"spaces,omitempty"`
}

func (n *newerFields) restore(m *state.Meta) {
	if n == nil {
		return
	}
	m.Version, m.Recovery = n.Version, n.Recovery
	for _, spaces := range spaceLists(m) {
		for _, space := range n.Spaces {
			if i := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.ID == space.ID }); i >= 0 {
				spaces[i] = space
			}
		}
	}
	unmarkDropped(m)
}

// spaceLists returns every list of spaces in the metadata.
func spaceLists(m *state.Meta) [][]terms.Space {
	lists := [][]terms.Space{m.Genesis.Spaces, m.Published.Spaces}
	if m.Directory != nil {
		lists = append(lists, m.Directory.Spaces)
	}
	return lists
}

type withMeta struct {
	snapshots.Source
	meta *state.Meta
}

func (s withMeta) Head() (uint64, *state.Meta) {
	applied, _ := s.Source.Head()
	return applied, s.meta
}

// writeDowngraded writes a backup that a binary of an older cluster version can read.
func writeDowngraded(w io.Writer, h Heading, snapshot io.Reader, version uint32) error {
	source, err := snapshots.NewSource(snapshot)
	if err != nil {
		return err
	}
	source = granted{source}
	_, stored := source.Head()
	full := stored
	switch {
	case terms.DroppedNames(stored.Spaces()) == nil:
	case version < state.RoundVersion:
		// Release 0.2.0 could read such a file, and its restore ignores the names of empty spaces. It rejects
		// the current format.
		version = state.MaxVersion
	default:
		full = markDropped(stored)
	}
	reduced, err := codec.MetaAtVersion(full, version)
	if err != nil {
		return err
	}
	dropGrants(&reduced)
	newer := &newerFields{Version: full.Version, Recovery: full.Recovery}
	for i, space := range full.Spaces() {
		if space != reduced.Spaces()[i] {
			newer.Spaces = append(newer.Spaces, space)
		}
	}
	// Fall back to the current format if the newer settings do not fit in the header. Old binaries
	// then reject the backup instead of silently losing settings.
	if line := h.lineWith(newer); len(line) <= headingMax {
		source = withMeta{source, &reduced}
	} else {
		newer = nil
	}
	if _, err := w.Write(h.lineWith(newer)); err != nil {
		return err
	}
	_, err = snapshots.Write(w, source)
	return err
}
