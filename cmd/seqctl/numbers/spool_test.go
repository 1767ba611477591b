package numbers

import (
	"os"
	"slices"
	"strconv"
	"testing"
)

func TestImportBufferReturnsAllRowsAndLeavesNoTemporaryFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	for _, n := range []int{1, spoolChunk, 2*spoolChunk + 1} {
		var s spool
		var got, want []spooled
		for i := range n {
			want = append(want, spooled{"uid", strconv.Itoa(i), int64(i % 3)})
			if err := s.add(want[i]); err != nil {
				t.Fatal(err)
			}
		}
		err := s.each(func(c spooled) error { got = append(got, c); return nil })
		s.close()
		if left, _ := os.ReadDir(dir); err != nil || !slices.Equal(got, want) || len(left) > 0 {
			t.Errorf("%d counters: got %d, %v, files %v", n, len(got), err, left)
		}
	}
}
