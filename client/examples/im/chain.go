package im

import (
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/client"
)

// Chain tracks which messages of one conversation a device has received, and why the other sequence
// numbers have no message. It does no I/O, and is not safe for concurrent use.
type Chain struct {
	// Every message numbered 1 through done has arrived or is known not to exist. The above map
	// holds the higher numbers for which this is true.
	done  int64
	above map[int64]link
	// The top field is the highest sequence number of any message received. The told field is the
	// highest counter value that seqsvr has reported.
	top, told int64
	// blanks holds the numbers that are known to have no message, as ascending, disjoint ranges.
	blanks []Blank
	// strays holds the ranges reported by Message.Stray, in which a retry may have wasted a number.
	strays []Span
}

// link is linkPrev for a message that proves that the previous sequence number was issued.
type link uint8

const (
	linkNone link = iota
	linkPrev
)

// Why is the reason that a number has no message.
type Why uint8

const (
	// Declared means that the number lies in a gap that seqsvr recorded, so it may never have been
	// issued.
	Declared Why = iota + 1
	// Void means that the sender has marked the number as unused.
	Void
	// Stray means that a sender may have allocated the number but never received it, because the
	// reply was lost.
	Stray
	// Missing means that a message had this number, but the message was lost.
	Missing
	// Purged means that the number is in old history that was deleted or is hidden from this
	// device.
	Purged
)

func (w Why) String() string {
	return [...]string{Declared: "declared", Void: "void", Stray: "stray", Missing: "missing", Purged: "purged"}[w]
}

// Blank is a range of numbers without messages.
type Blank struct {
	Span
	Why Why
}

// Done returns the highest n such that each number from 1 to n either has a message or is known to
// have none.
func (c *Chain) Done() int64 { return c.done }

// Top returns the highest number of any message seen.
func (c *Chain) Top() int64 { return c.top }

// Tell updates the Chain with the conversation's current counter value from seqsvr.
func (c *Chain) Tell(current int64) { c.told = max(c.told, current) }

// StartAfter skips the history up to the given number. Any message in that range that has not
// arrived is marked as Purged.
func (c *Chain) StartAfter(floor int64) {
	c.Tell(floor)
	for _, open := range c.Open() {
		c.fill(open.intersect(Span{1, floor}), Purged)
	}
}

// Add records a message, and reports whether to show it: it is neither a duplicate nor a
// placeholder.
func (c *Chain) Add(m Message) (fresh bool) {
	switch _, known := c.above[m.Seq]; {
	case m.Seq <= c.done || known:
		if !c.unblank(m.Seq) {
			return false
		}
		if m.Void {
			c.blank(Span{m.Seq, m.Seq}, Void)
		}
	default:
		c.top = max(c.top, m.Seq)
		if m.Void {
			c.blank(Span{m.Seq, m.Seq}, Void)
		}
	}
	if m.Stray != nil {
		c.strays = append(c.strays, *m.Stray)
	}
	l := linkPrev
	if m.Hole != nil {
		l = linkNone
	}
	c.account(m.Seq, l)
	return !m.Void
}

func (c *Chain) account(n int64, l link) {
	if n <= c.done {
		return
	}
	if c.above == nil {
		c.above = map[int64]link{}
	}
	c.above[n] = l
	c.advance()
}

func (c *Chain) advance() {
	for {
		if _, ok := c.above[c.done+1]; !ok {
			break
		}
		c.done++
		delete(c.above, c.done)
	}
	c.strays = slices.DeleteFunc(c.strays, func(s Span) bool { return s.To <= c.done })
}

// Open returns the ranges of numbers whose messages have not arrived and must be read from the
// store. The last range may include numbers that were never issued.
func (c *Chain) Open() (open []Span) {
	from := c.done + 1
	for _, n := range slices.Sorted(maps.Keys(c.above)) {
		if n > from {
			open = append(open, Span{from, n - 1})
		}
		from = n + 1
	}
	if c.told >= from {
		open = append(open, Span{from, c.told})
	}
	return open
}

// Evidence is what Chain.Judge needs to detect lost messages. The caller must read Upto first, then
// Top, then Gaps.
type Evidence struct {
	// Upto is the highest sequence number to check. The caller must wait for all sends up to this
	// number to finish, and then read the message store.
	Upto int64
	// Top is the highest number of any message received, as returned by Chain.Top.
	Top int64
	// Gaps lists the conversation's recorded gaps.
	Gaps []client.Gap
}

// Judge decides why messages have not arrived, and returns the numbers of those that were lost. It
// reports no loss after the last message received, because those numbers may yet prove unused.
func (c *Chain) Judge(e Evidence) (missing []Span) {
	for _, open := range c.Open() {
		if open = open.intersect(Span{1, e.Upto}); open.Len() < 1 {
			break
		}
		tail := open.From > e.Top
		from := open.From
		for _, g := range e.Gaps {
			hole := open.intersect(Span{max(from, g.From), g.To})
			if hole.Len() < 1 {
				continue
			}
			if tail && from < hole.From {
				break
			}
			missing = append(missing, c.classifyIssued(Span{from, hole.From - 1})...)
			from = hole.To + 1
			// The message right after this gap shows that the gap's last number was in fact issued.
			if l, ok := c.above[from]; ok && l == linkPrev {
				c.fill(Span{hole.From, hole.To - 1}, Declared)
				missing = append(missing, c.classifyIssued(Span{hole.To, hole.To})...)
				continue
			}
			c.fill(hole, Declared)
		}
		if !tail {
			missing = append(missing, c.classifyIssued(Span{from, open.To})...)
		}
	}
	return missing
}

// classifyIssued decides whether numbers without a message were wasted by a retry (Stray) or belong
// to lost messages (Missing). It returns the latter.
func (c *Chain) classifyIssued(s Span) (missing []Span) {
	for s.Len() > 0 {
		part, why := s, Missing
		for _, st := range c.strays {
			if st.has(part.From) {
				why = Stray
				part.To = min(part.To, st.To)
			}
		}
		if why == Missing {
			for _, st := range c.strays {
				if part.has(st.From) {
					part.To = st.From - 1
				}
			}
			missing = append(missing, part)
		}
		c.fill(part, why)
		s.From = part.To + 1
	}
	return missing
}

// fill marks a range of numbers as having no messages. The range must start at c.done+1.
func (c *Chain) fill(s Span, why Why) {
	if s.Len() < 1 {
		return
	}
	c.blank(s, why)
	c.done = s.To
	c.advance()
}

func (c *Chain) blank(s Span, why Why) {
	i, _ := slices.BinarySearchFunc(c.blanks, s.From, func(b Blank, n int64) int { return int(min(1, max(-1, b.From-n))) })
	c.blanks = slices.Insert(c.blanks, i, Blank{s, why})
}

// unblank removes a number from c.blanks when its message arrives after all. It never removes a
// Void number.
func (c *Chain) unblank(n int64) bool {
	i := slices.IndexFunc(c.blanks, func(b Blank) bool { return b.has(n) && b.Why != Void })
	if i < 0 {
		return false
	}
	b := c.blanks[i]
	var rest []Blank
	if b.From < n {
		rest = append(rest, Blank{Span{b.From, n - 1}, b.Why})
	}
	if n < b.To {
		rest = append(rest, Blank{Span{n + 1, b.To}, b.Why})
	}
	c.blanks = slices.Replace(c.blanks, i, i+1, rest...)
	return true
}

// Blanks returns the ranges of sequence numbers that are known to have no message, in ascending
// order.
func (c *Chain) Blanks() []Blank { return slices.Clone(c.blanks) }

// Unread returns the number of messages after the read position.
func (c *Chain) Unread(read int64) int64 {
	n := max(0, c.done-read)
	for seq := range c.above {
		if seq > read {
			n++
		}
	}
	for _, b := range c.blanks {
		n -= max(0, b.intersect(Span{read + 1, max(c.done, c.top)}).Len())
	}
	return n
}

// Badge estimates the unread count without loading messages, for example for a conversation list.
// It counts the numbers after the read position, excluding gaps. The estimate includes numbers that
// were issued but never used, and omits the messages inside gaps, which can be all of them.
// Unread gives the exact count.
func Badge(current, read int64, gaps []client.Gap) int64 {
	unread := Span{read + 1, current}
	n := max(0, unread.Len())
	for _, g := range gaps {
		n -= max(0, unread.intersect(Span{g.From, g.To}).Len())
	}
	return n
}
