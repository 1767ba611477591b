package numbers

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// This file has the checks that keep an import from guessing. A counter that arrives under another name, or in
// another space, leaves the right one to restart at 1.

// chatSpace is the space in which the manual counts conversations.
const chatSpace = "chat"

// blockBytes divides the sizes of output buffers and disk blocks.
const blockBytes = 512

// isSavedWhole reports whether an input may lack its final line break, which editors and spreadsheets often omit. A
// pipe can end anywhere. In a file, an export that dies or fills its disk ends with a whole buffer or block.
func isSavedWhole(c *cobra.Command, name string) bool {
	info, err := os.Stat(name)
	if name == "-" {
		stdin, isFile := c.InOrStdin().(*os.File)
		if !isFile {
			return false
		}
		info, err = stdin.Stat()
	}
	return err == nil && info.Mode().IsRegular() && info.Size()%blockBytes != 0
}

// checkName rejects a row of a file that may mean another counter than the given one.
func (im *importing) checkName(row counters.Row, key client.Key) error {
	switch names := im.keys.target.Names; {
	case im.fromRedis() || names == nil || key.Space() != names.Name:
		return nil
	case !im.segments && !im.mayMixKinds() && im.keys.isPaddedUID(row, key):
		return fmt.Errorf("key %s has leading zeros: pass --space %s if it is a uid, or --space %s if the keys are names",
			rowName(row), im.keys.target.UIDs.Name, names.Name)
	}
	return row.Guess
}

// mayMixKinds reports whether the input is known to have both uids and names, as the keys of a Redis database do.
func (im *importing) mayMixKinds() bool {
	return im.fromRedis() || im.flags.Changed("db") || im.table.IsExport() || im.file.TakesKeysLiterally()
}

// checkSpaces refuses to choose a space by default if the input fits another one too.
func (im *importing) checkSpaces() error {
	if im.keys.spaceGiven || im.segments {
		return nil
	}
	if len(im.spaces) > 1 && !im.mayMixKinds() {
		return errors.New("the keys are partly uids and partly names: pass --space if they are all of one kind, and otherwise --db 0")
	}
	for _, name := range slices.Sorted(maps.Keys(im.spaces)) {
		rivals := im.rivalsOf(im.spaces[name])
		if len(rivals) == 0 {
			continue
		}
		remedy := fmt.Sprintf("pass --space %s or --space %s; if Redis clients will use the counters, pass --db %d", rivals[0], name, im.keys.db)
		if im.keys.byDatabase {
			remedy = fmt.Sprintf("if your applications count there, %s, and import again; otherwise pass --db 0", rediskey.MapToChat(0))
		}
		return fmt.Errorf("the keys would go to space %s, and start at 1 in space %s: %s", name, strings.Join(rivals, " and "), remedy)
	}
	return nil
}

// rivalsOf returns the other spaces in which an application may count the keys of a space that was chosen by default.
func (im *importing) rivalsOf(s *spaceSummary) (rivals []string) {
	databaseChosen := im.flags.Changed("db") || im.keys.byDatabase && (im.keys.db != 0 || im.keys.databases[0] != nil)
	if databaseChosen || s.hasFingerprint {
		return nil
	}
	for _, other := range im.known {
		fits := other.Kind == s.space.Kind
		switch {
		case im.keys.byDatabase: // Redis clients reach the other spaces under other numbers.
			fits = fits && other.Name == chatSpace
		case !im.fromRedis() && im.table.HasConversations(): // Their names may be decimal.
			fits = fits || other.Kind == terms.KindName && other.Name != nameSpace
		}
		if fits && !other.Dropped && other.Name != s.space.Name {
			rivals = append(rivals, other.Name)
		}
	}
	return rivals
}
