package requestid

import (
	"slices"
	"time"
)

// Records are dated by the arena's steady time, so that a step of the wall clock neither expires nor
// prolongs them. Times that leave a Window, in an Outcome or an Export, are those of the wall clock.

// Now returns the time to pass to the Window's other methods.
func (t *Window) Now() uint64 { return t.records.Clock().NowMS() }

func (t *Window) toWall(ms uint64) uint64 { return shifted(ms, t.records.Clock().StepMS()) }

// shifted moves a time. It keeps 0, which means "none".
func shifted(ms uint64, by int64) uint64 {
	if ms == 0 {
		return 0
	}
	return uint64(max(1, int64(ms)+by))
}

// shifted returns the export with all its times moved.
func (e Export) shifted(by int64) Export {
	if by == 0 {
		return e
	}
	e.Since, e.Entries = shifted(e.Since, by), slices.Clone(e.Entries)
	for i := range e.Entries {
		e.Entries[i].At = shifted(e.Entries[i].At, by)
	}
	return e
}

// skewFrom returns how far this machine's wall clock is ahead of that of an export's sender. A smaller
// difference than the time that a transfer may take is no skew.
func skewFrom(takenMS uint64) int64 {
	if skew := time.Now().UnixMilli() - int64(takenMS); max(skew, -skew) > transferTimeout.Milliseconds() {
		return skew
	}
	return 0
}

// Now is Window.Now.
func (k *Token) Now() uint64 { return k.s.t.Now() }
