package state

import (
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

func TestBackupIsOutdatedAfterKeySpaceChangesAllocationMode(t *testing.T) {
	m := Meta{Directory: &sets.Directory{}}
	m.Published.Spaces = terms.DefaultSpaces()
	for i, exact := range []bool{true, false} {
		backup := m.Coverage(growth.Reading{}, time.UnixMilli(1))
		m.Published.Spaces[1].Exact, m.Published.Spaces[1].SwitchedMS = exact, int64(i+1)
		if why := backup.Outdated(m.Coverage(growth.Reading{}, time.UnixMilli(1))); !strings.Contains(why, "switched") {
			t.Errorf("after a switch to exact=%t: %q", exact, why)
		}
	}
}
