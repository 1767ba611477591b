package im

import (
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/client"
)

// Chain tracks which messages of one conversation a device has received, and why the other sequence
// numbers have no message. It does no I/O, and is not safe for concurrent use.
type Chain struct {
	// A number is resolved once its message has arrived or is known not to exist. All numbers up to
	// the done field are resolved. The map holds the higher numbers that were resolved out of
	// order.
	done  int64
	above map[int64]link
	// The top field is the highest sequence number of any message received. The told field is the
	// highest counter value that seqsvr has reported.
	top, told int64
	// blanks holds the numbers that are known to have no message, as ascending, disjoint ranges.
	blanks []Blank
	// These ranges hold numbers that a sender may have allocated but never used (see
	// Message.Stray).
	strays []Span
}

// A link describes what a message reveals about the preceding sequence number: whether that number
// is known to have been issued.
type link uint8

const (
	linkNone link = iota
	linkPrev
)

// Why is the reason that a number has no message.
type Why uint8

const (
	// Declared means that the number lies in a gap that seqsvr recorded, so it was probably never
	// issued.
	Declared Why = iota + 1
	// Void means that the sender has marked the number as unused.
	Void
	// Stray means that a sender may have allocated the number but never received it, because the
	// reply was lost.
	Stray
	// Missing means that the number was issued to a message that has been lost.
	Missing
	// Purged means that the number precedes the history that this device can read.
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

// Done returns the highest number up to which every number has a message or a known reason for
// having none.
func (c *Chain) Done() int64 { return c.done }

// Top returns the highest number of any message seen.
func (c *Chain) Top() int64 { return c.top }

// Tell records the conversation's last number, as reported by the service.
func (c *Chain) Tell(current int64) { c.told = max(c.told, current) }

// StartAfter treats the history up to the given number as deleted. Numbers in it whose messages
// have not arrived are marked as Purged.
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

// Open returns the numbers whose messages must still be read from the store. Numbers above the
// highest message seen may never have been issued.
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

// Evidence is what the Judge method needs to decide whether absent messages were lost. The caller
// must gather the fields in the order listed.
type Evidence struct {
	// Upto is a sequence number such that no message at or below it is still being stored. The
	// caller must read the message store after obtaining this value.
	Upto int64
	// Top is the value of Chain.Top.
	Top int64
	// Gaps lists the conversation's recorded gaps.
	Gaps []client.Gap
}

// Judge determines why each absent message is absent, and returns the numbers of the lost messages.
// Above the highest message received, it decides only the numbers in recorded gaps. A later message
// may show that the others were skipped too.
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
			// The message after this gap confirms that the preceding number was issued. That number
			// was therefore not skipped, although the recorded gap includes it.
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

// classifyIssued marks issued numbers that have no message as either possibly unused (Stray) or
// lost (Missing). It returns the lost ones.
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

// fill records why the numbers in s have no message. The span must start at c.done+1.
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

// unblank removes n from the list of numbers without a message, because its message has arrived
// late. It does nothing if the sender marked n as unused.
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

// Blanks returns the numbers without a message, in ascending order.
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
// were issued but never used, and omits the few messages inside gaps. Unread gives the exact count.
func Badge(current, read int64, gaps []client.Gap) int64 {
	unread := Span{read + 1, current}
	n := max(0, unread.Len())
	for _, g := range gaps {
		n -= max(0, unread.intersect(Span{g.From, g.To}).Len())
	}
	return n
}
