package counters

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestSpoolReturnsAllRowsInKeyOrderAndLeavesNoTemporaryFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	for _, n := range []int{1, spoolChunk, 2*spoolChunk + 1} {
		var s Spool
		var got, want []SpooledRow
		for i := range n {
			want = append(want, SpooledRow{terms.SpaceID(1 + i%2), terms.Position(uint64(i) * 0x9e3779b97f4a7c15), strconv.Itoa(i), int64(i % 3), i, uint64(i % 5), i%2 == 0})
			if err := s.Add(want[i]); err != nil {
				t.Fatal(err)
			}
		}
		slices.SortFunc(want, func(a, b SpooledRow) int {
			return cmp.Or(cmp.Compare(a.Space, b.Space), cmp.Compare(a.Position, b.Position))
		})
		err := s.Each(func(c SpooledRow) error { got = append(got, c); return nil })
		s.Close()
		if left, _ := os.ReadDir(dir); err != nil || !slices.Equal(got, want) || len(left) > 0 {
			t.Errorf("%d counters: got %d, %v, files %v", n, len(got), err, left)
		}
	}
}

func TestSpoolOrdersLongKeysOfOnePositionByKeyAndLine(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var s Spool
	defer s.Close()
	var got, want []SpooledRow
	padding := strings.Repeat("k", 2*spoolBufferBytes)
	for line := spoolChunkBytes/len(padding) + 10; line > 0; line-- {
		c := SpooledRow{math.MaxUint16, math.MaxUint64, strconv.Itoa(line%7) + padding, math.MaxInt64, line, math.MaxUint64, false}
		want = append(want, c)
		if err := s.Add(c); err != nil {
			t.Fatal(err)
		}
	}
	slices.SortFunc(want, func(a, b SpooledRow) int { return cmp.Or(cmp.Compare(a.Key[0], b.Key[0]), cmp.Compare(a.Line, b.Line)) })
	err := s.Each(func(c SpooledRow) error { got = append(got, c); return nil })
	if err != nil || !slices.Equal(got, want) || len(s.ends) != 1 {
		t.Errorf("got %d of %d counters, with %d chunks in the file: %v", len(got), len(want), len(s.ends), err)
	}
}

func TestSpoolReturnsNoRowAfterAFailedWrite(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	for _, n := range []int{spoolChunk, spoolChunk + 1, 2 * spoolChunk} {
		var s Spool
		for i := range n {
			_ = s.Add(SpooledRow{Line: i}) // the failure may be reported later
		}
		visited := 0
		err := s.Each(func(SpooledRow) error { visited++; return nil })
		s.Close()
		if !errors.Is(err, os.ErrNotExist) || visited > 0 {
			t.Errorf("%d counters: got %d, %v", n, visited, err)
		}
	}
}

func TestSpoolFindsRowsThatShareAPlaceAcrossChunks(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var s Spool
	defer s.Close()
	rows := make([]SpooledRow, spoolChunk)
	for i := range rows {
		rows[i] = SpooledRow{Space: 1, Position: terms.Position(i), Key: "a"}
	}
	rows = append(rows,
		SpooledRow{Space: 1, Position: 0, Key: "a"},
		SpooledRow{Space: 1, Position: 7, Key: "b"},
		SpooledRow{Space: 1, Position: 7, Key: "a"},
		SpooledRow{Space: 2, Position: spoolChunk - 1, Key: "a"})
	for line, c := range rows {
		c.Line = line
		if err := s.Add(c); err != nil {
			t.Fatal(err)
		}
	}
	var lines []int
	err := s.EachSharingPlace(func(c SpooledRow) error { lines = append(lines, c.Line); return nil })
	if want := []int{0, spoolChunk, 7, spoolChunk + 2, spoolChunk + 1}; err != nil || !slices.Equal(lines, want) {
		t.Errorf("lines %v, %v; want %v", lines, err, want)
	}
}

func TestTruncatedChunkIsAnErrorAndNotItsEnd(t *testing.T) {
	whole := appendSpooled(nil, &SpooledRow{Key: "key", Number: 5})
	for cut := range whole {
		r := newChunkReader(bytes.NewReader(slices.Concat(whole, whole[:cut])))
		first, second := r.next(), r.next()
		if first != nil || second == nil || errors.Is(second, io.EOF) != (cut == 0) {
			t.Errorf("cut after %d bytes: %v, then %v", cut, first, second)
		}
	}
}
