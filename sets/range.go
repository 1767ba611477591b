package sets

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Range is the positions Lo..Last, both inclusive, of one space. Lo ≤ Last.
type Range struct {
	Space    terms.SpaceID
	Lo, Last terms.Position
}

// whole64 is 2^64 in decimal. It is a string because it does not fit in a uint64.
const whole64 = "18446744073709551616"

// ErrBadRange is wrapped by every error about an invalid range.
var ErrBadRange = errors.New("invalid range")

// Whole returns the range of all positions of a space.
func Whole(s terms.Space) Range {
	if s.Kind == terms.KindUID && (s.MaxUID <= terms.DenseUIDMax || s.Unhashed) {
		return Range{Space: s.ID, Last: terms.Position(s.MaxUID)}
	}
	return Range{Space: s.ID, Last: math.MaxUint64}
}

// ParseRange parses LO-HI, where HI is exclusive: "0-1000" means the positions 0 to 999. If HI is
// omitted, it defaults to its maximum, 2^64.
func ParseRange(space terms.SpaceID, text string) (Range, error) {
	loText, hiText, ok := strings.Cut(text, "-")
	if !ok {
		return Range{}, fmt.Errorf("%w %q: want LO-HI, HI exclusive", ErrBadRange, text)
	}
	lo, err := strconv.ParseUint(loText, 10, 64)
	if err != nil {
		return Range{}, fmt.Errorf("%w %q: LO %q is not an integer in [0, 2^64)", ErrBadRange, text, loText)
	}
	if hiText == "" || hiText == whole64 {
		return Range{Space: space, Lo: terms.Position(lo), Last: math.MaxUint64}, nil
	}
	hi, err := strconv.ParseUint(hiText, 10, 64)
	if err != nil {
		return Range{}, fmt.Errorf("%w %q: HI %q is not an integer in [0, 2^64]", ErrBadRange, text, hiText)
	}
	if hi <= lo {
		return Range{}, fmt.Errorf("%w %q: empty, HI is exclusive and must be above LO", ErrBadRange, text)
	}
	return Range{Space: space, Lo: terms.Position(lo), Last: terms.Position(hi - 1)}, nil
}

// Text is the LO-HI form that ParseRange reads, without the space.
func (r Range) Text() string {
	lo := strconv.FormatUint(uint64(r.Lo), 10)
	if r.Last == math.MaxUint64 {
		return lo + "-" + whole64
	}
	return lo + "-" + strconv.FormatUint(uint64(r.Last)+1, 10)
}

// In formats the range as SPACE:LO-HI. SPACE is the space's name if the given list has the space,
// and otherwise its ID.
func (r Range) In(spaces []terms.Space) string {
	for _, s := range spaces {
		if s.ID == r.Space {
			return s.Name + ":" + r.Text()
		}
	}
	return strconv.FormatUint(uint64(r.Space), 10) + ":" + r.Text()
}

// Texts formats each range with Range.In.
func Texts(ranges []Range, spaces []terms.Space) []string {
	out := make([]string, 0, len(ranges))
	for _, r := range ranges {
		out = append(out, r.In(spaces))
	}
	return out
}

// String formats the range as SPACE:LO-HI, where SPACE is the space's ID.
func (r Range) String() string { return r.In(nil) }

// Contains reports whether r contains position p of the given space.
func (r Range) Contains(space terms.SpaceID, p terms.Position) bool {
	return r.Space == space && r.Lo <= p && p <= r.Last
}

// Overlaps reports whether r and o share a position.
func (r Range) Overlaps(o Range) bool {
	return r.Space == o.Space && r.Lo <= o.Last && o.Lo <= r.Last
}

// Covers reports whether all of o lies in r.
func (r Range) Covers(o Range) bool {
	return r.Space == o.Space && r.Lo <= o.Lo && o.Last <= r.Last
}

func (r Range) compare(o Range) int {
	return cmp.Or(cmp.Compare(r.Space, o.Space), cmp.Compare(r.Lo, o.Lo))
}
