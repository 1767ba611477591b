package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/shell"
)

// ReadForImport verifies and returns the backups whose counters seqctl restore imports, newest first. Those are the
// ones that the operator has named, by file or folder, and their neighbors of the same Sets. A backup that was not named
// by file is left out if a later one continues it. Downloads are kept as by Prepare.
//
// The margin must cover the growth since asOf. That is the time of the oldest backup that was named by file, or whose
// keys no later one has. A folder's backups from before a recovery would otherwise enlarge the margin forever.
func (s *Survey) ReadForImport(ctx context.Context, scratch string) (load []*Copy, asOf time.Time, err error) {
	readable := filter(newestFirst(s.Copies), func(c *Copy) bool { return c.Err == nil })
	asked := filter(readable, func(c *Copy) bool { return c.Origin != Nearby })
	if clusters := onePerCluster(asked); len(clusters) > 1 {
		var choices []string
		for _, c := range clusters {
			choices = append(choices, shell.Quote(c.Name)+" for "+c.Whose())
		}
		return nil, asOf, errors.New("the backups are from several clusters: nothing was changed: name the files of one, such as " + strings.Join(choices, "; or "))
	}
	load = filter(newestFirst(s.Copies), func(c *Copy) bool {
		if c.Err != nil || c.Origin == Named {
			return true
		}
		ofSameSet := func(other *Copy) bool { return other.ID() == c.ID() && other.Set == c.Set }
		continues := func(later *Copy) bool { return later.follows(c) && later.hasKeysOf(c) }
		return slices.ContainsFunc(asked, ofSameSet) && !slices.ContainsFunc(readable, continues)
	})
	for i, c := range load {
		if c.Err == nil {
			c.Err = c.verify(ctx, s.Notes, scratch)
		}
		if c.Err != nil && (c.Origin == Named || ctx.Err() != nil) {
			return nil, asOf, c.namedErr()
		}
		if c.Err != nil {
			return nil, asOf, fmt.Errorf("%s may have newer data, but cannot be read (%w): nothing was changed: make it readable, or repeat the command "+
				"with %s, and with %s that covers what is lost", c.Name, c.Err, Flag(c.Name), adviseMargin(asked))
		}
		replaces := func(later *Copy) bool { return later.Dated() && later.hasKeysOf(c) }
		if !c.Made.IsZero() && (c.Origin == Named || !slices.ContainsFunc(load[:i], replaces)) {
			asOf = c.Made
		}
	}
	if len(load) == 0 {
		return nil, asOf, fmt.Errorf("the folder cannot be restored: %w", errNoBackup)
	}
	return load, asOf, nil
}

func (c *Copy) hasKeysOf(other *Copy) bool { return len(other.Ranges().without(c.Ranges())) == 0 }
