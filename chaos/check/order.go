package check

import "fmt"

// checkDuplicates reports numbers that were issued twice.
func (c *checker) checkDuplicates(l *numberLine) {
	// The allocations are sorted by their last number. Scan them backward, tracking the lowest
	// number seen. An allocation that ends at or above that number overlaps a later one.
	lowest := -1
	for i := len(l.items) - 1; i >= 0; i-- {
		it := &l.items[i]
		if it.read {
			continue
		}
		if lowest >= 0 && l.items[lowest].lo <= it.hi {
			low := &l.items[lowest]
			from := max(low.lo, it.lo)
			twice := it.hi - from + 1
			c.fail(Duplicate, int(min(twice, 1<<31)), l.key, fmt.Sprintf("%d..%d were issued twice", from, it.hi), it.op, low.op)
		}
		if lowest < 0 || it.lo < l.items[lowest].lo {
			lowest = i
		}
	}
}

// checkOrder verifies that numbers increase in real time. An operation must not get a lower number
// than one that finished before it started.
func (c *checker) checkOrder(l *numberLine) {
	later := -1
	lowest := int64(forever)
	var lowestOp int
	for end := len(l.items); end > 0; {
		begin := end - 1
		for begin > 0 && l.items[begin-1].hi == l.items[begin].hi {
			begin--
		}
		reads := -1
		for i := begin; i < end; i++ {
			it := &l.items[i]
			if !it.read {
				continue
			}
			c.inOrder(l, i, later)
			if lowest <= it.hi {
				c.fail(TornRead, 1, l.key, fmt.Sprintf("read %d, which is inside one allocation", it.hi), it.op, lowestOp)
			}
			reads = earlier(l, reads, i)
		}
		for i := begin; i < end; i++ {
			if it := &l.items[i]; !it.read {
				c.inOrder(l, i, earlier(l, later, reads))
			}
		}
		for i := begin; i < end; i++ {
			later = earlier(l, later, i)
			if it := &l.items[i]; !it.read && it.lo < lowest {
				lowest, lowestOp = it.lo, it.op
			}
		}
		end = begin
	}
}

// earlier returns the index of the item that returned first. An index of -1 means no item.
func earlier(l *numberLine, i, j int) int {
	if i < 0 || (j >= 0 && l.items[j].ret < l.items[i].ret) {
		return j
	}
	return i
}

// inOrder reports a violation if operation i got a lower number than a second operation, but
// started after that operation had returned.
func (c *checker) inOrder(l *numberLine, i, above int) {
	if above < 0 || l.items[above].ret >= l.items[i].call {
		return
	}
	low, high := &l.items[i], &l.items[above]
	kind, detail := Reorder, fmt.Sprintf("%d was issued by a call made after %d had returned", low.hi, high.lo)
	switch {
	case low.read:
		kind, detail = StaleRead, fmt.Sprintf("read %d after %d had been seen", low.hi, high.hi)
	case high.read:
		kind, detail = FutureRead, fmt.Sprintf("read %d before %d was asked for", high.hi, low.lo)
	}
	c.fail(kind, 1, l.key, detail, high.op, low.op)
}
