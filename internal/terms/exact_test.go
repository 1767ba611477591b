package terms

import (
	"testing"
	"time"
)

func TestRetryDetectionRestartsWhenSpaceChangesMode(t *testing.T) {
	now, overlap := time.Now().UnixMilli(), SwitchOverlap.Milliseconds()
	for switched, want := range map[int64]int64{0: 0, now: now, now - 2*overlap: now - overlap} {
		if got := (&Space{SwitchedMS: switched}).RequestsSinceMS(); got != uint64(want) {
			t.Errorf("switched at %d: requests are known since %d, want %d", switched, got, want)
		}
	}
}
