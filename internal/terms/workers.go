package terms

import (
	"fmt"
	"strconv"
	"strings"
)

// The Snowflake workers of a cluster can be restricted in steps of workerStep.
const (
	workerCount = 1024
	workerStep  = 64
)

// Workers is a range of Snowflake workers, From ≤ worker < To. The zero value stands for all.
type Workers struct{ From, To uint32 }

// ParseWorkers parses FIRST-LAST.
func ParseWorkers(text string) (Workers, error) {
	firstText, lastText, _ := strings.Cut(text, "-")
	first, firstErr := strconv.ParseUint(firstText, 10, 16)
	last, lastErr := strconv.ParseUint(lastText, 10, 16)
	w := Workers{From: uint32(first), To: uint32(last) + 1}
	switch {
	case firstErr != nil || lastErr != nil || !w.Valid():
		return Workers{}, fmt.Errorf("workers %.40q: want FIRST-LAST within 0-%d, in whole blocks of %d, such as 0-511 or 512-1023", text, workerCount-1, workerStep)
	case w == Workers{To: workerCount}:
		return Workers{}, nil
	}
	return w, nil
}

// Valid reports whether the range is zero, or consists of whole blocks.
func (w Workers) Valid() bool {
	return w == Workers{} || w.From < w.To && w.To <= workerCount && w.From%workerStep == 0 && w.To%workerStep == 0
}

// Bounds returns the range, also for the zero value.
func (w Workers) Bounds() (from, to uint32) {
	if w == (Workers{}) {
		return 0, workerCount
	}
	return w.From, w.To
}

func (w Workers) String() string {
	from, to := w.Bounds()
	return fmt.Sprintf("%d-%d", from, to-1)
}
