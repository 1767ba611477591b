package backup

import (
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Releases up to 0.12.0 wrote a downgraded backup when an older seqctl asked for one. This file reads them.

// newerFields is the metadata that would have made the snapshot unreadable for that seqctl. It is
// stored in the backup's JSON header instead.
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

// droppedSuffix marks the name of a dropped space in a downgraded backup. No cluster accepts such a name,
// so an older seqctl could not restore the space as a live one.
const droppedSuffix = " (dropped: restore with a newer seqctl)"

// unmarkDropped replaces that mark by the space's flag.
func unmarkDropped(m *state.Meta) {
	for _, spaces := range spaceLists(m) {
		for i := range spaces {
			if name, marked := strings.CutSuffix(spaces[i].Name, droppedSuffix); marked {
				spaces[i].Name, spaces[i].Dropped = name, true
			}
		}
	}
	for i := range m.Genesis.Spaces { // Only the map says what is dropped.
		m.Genesis.Spaces[i].Dropped = false
	}
}
