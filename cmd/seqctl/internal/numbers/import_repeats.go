package numbers

import (
	"fmt"

	"github.com/seqsvr/seqsvr/cmd/internal/counters"
)

// countRepeats counts the rows whose key an earlier row has. It refuses rows that share a key but
// may be different counters, because all but one of those would restart at 1.
func (im *importing) countRepeats() error {
	var previous counters.SpooledRow
	started := false
	return im.spool.EachSharingPlace(func(c counters.SpooledRow) error {
		if !started || !c.SameCounter(&previous) {
			previous, started = c, true
			return nil
		}
		im.repeated++
		switch {
		case c.Identity != previous.Identity && !im.mergeRepeated:
			return fmt.Errorf("lines %d and %d have the same key %.100q, but %s; if they are one counter, pass --merge-repeated",
				previous.Line, c.Line, c.Key, im.table.ExplainIdentity())
		case c.Number != previous.Number && im.ifMissing:
			return fmt.Errorf("key %.100q has both %d and %d: --if-missing needs one number per key", c.Key, previous.Number, c.Number)
		}
		return nil
	})
}
