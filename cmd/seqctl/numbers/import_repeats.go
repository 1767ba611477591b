package numbers

import "fmt"

// countRepeats counts the rows whose key an earlier row has. It refuses rows that share a key but
// may be different counters, because all but one of those would restart at 1.
func (im *importing) countRepeats() error {
	var previous spooled
	started := false
	return im.spool.eachSharingPlace(func(c spooled) error {
		if !started || !c.sameCounter(&previous) {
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

// eachCounter visits every key once, with its highest number.
func (s *spool) eachCounter(visit func(spooled) error) error {
	var held spooled
	started := false
	err := s.each(func(c spooled) error {
		if started && c.sameCounter(&held) {
			held.Number = max(held.Number, c.Number)
			return nil
		}
		if started {
			if err := visit(held); err != nil {
				return err
			}
		}
		held, started = c, true
		return nil
	})
	if err != nil || !started {
		return err
	}
	return visit(held)
}
