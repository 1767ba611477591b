package bench

import (
	"context"
	"fmt"
	"io"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

// A run takes real numbers, which cannot be given back. This file stops an operator from taking them from the
// counters of an application by mistake.

var errInUse = cli.Usagef("no number was taken, because the counters may be in use: choose other keys, or pass --yes")

// checkUnused asks for confirmation if counters of the run have issued numbers already. If nobody can be asked, it
// refuses. With verification, the counters must have been read.
func (m *measurement) checkUnused(ctx context.Context, stderr io.Writer) error {
	if m.cfg.yes {
		return nil
	}
	finding := m.countersInUse(ctx)
	if ctx.Err() != nil {
		return errInterrupted
	}
	if finding == "" {
		return nil
	}
	fmt.Fprintf(stderr, "warning: %s. The run takes numbers from them for good, so an application that uses them "+
		"will see gaps. Choose other keys with --space or --first-key, or pass --yes.\n", finding)
	if m.cfg.confirm == nil {
		return errInUse
	}
	return m.cfg.confirm("take numbers from counters that may be in use")
}

// countersInUse describes the counters of the run that are above 0, or returns "" if there are none.
func (m *measurement) countersInUse(ctx context.Context) string {
	if m.verify != nil {
		if used := m.usedBefore.Load(); used > 0 {
			return fmt.Sprintf("%d of the %d counters have issued numbers already", used, m.cfg.keys)
		}
		return ""
	}
	keys := sampleKeys(m.cfg.keys)
	values := make([]uint64, len(keys))
	if err := m.target.current(ctx, keys, values); err != nil {
		return fmt.Sprintf("the counters may be in use, but could not be read (%s)", oneLine(err))
	}
	if used := countUsed(values); used > 0 {
		return fmt.Sprintf("%d of %d sampled counters have issued numbers already", used, len(keys))
	}
	return ""
}

// sampleKeys chooses the keys to read in a run without verification, which may have a billion. Half are the first
// keys, because applications often count their users from 1. The others are spread evenly over the rest.
func sampleKeys(total int) []int {
	const first = bulkKeys / 2
	keys := make([]int, min(total, bulkKeys))
	for i := range keys {
		keys[i] = i
		if i >= first {
			keys[i] = first + int(int64(i-first)*int64(total-first)/int64(len(keys)-first))
		}
	}
	return keys
}

func countUsed(values []uint64) (used int64) {
	for _, v := range values {
		if v > 0 {
			used++
		}
	}
	return used
}
