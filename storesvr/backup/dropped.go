package backup

import (
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A seqctl from before cluster version 9 would restore a dropped space as an empty, live one, whose keys
// would start again. It must still be able to take backups. In those, a dropped space therefore has a name
// that no cluster accepts. A restore adds the missing spaces first, so it fails before it opens a Set, and
// its error shows the name.
const droppedSuffix = " (dropped: restore with a newer seqctl)"

// markDropped returns a copy of the metadata in which the names of the dropped spaces replace their flag.
func markDropped(m *state.Meta) *state.Meta {
	marked := m.Clone()
	marked.Published.Spaces = slices.Clone(marked.Published.Spaces)
	if marked.Directory != nil {
		marked.Directory.Spaces = slices.Clone(marked.Directory.Spaces)
	}
	for _, spaces := range spaceLists(&marked) {
		for i := range spaces {
			if terms.IsDropped(m.Spaces(), spaces[i].ID) {
				spaces[i].Name, spaces[i].Dropped = spaces[i].Name+droppedSuffix, false
			}
		}
	}
	return &marked
}

// unmarkDropped undoes markDropped in place.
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
