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

func TestOnlyGeneratedIDsOfVersion0Or8AreCounted(t *testing.T) {
	id := NewIDSource().Next()
	for version := range byte(16) {
		if got := Counted(&id); got != (version == 0 || version == 8) {
			t.Errorf("version %d: counted is %t", version, got)
		}
		id[6] += 0x10
	}
	if Counted(&[16]byte{1}) {
		t.Error("an application's ID is counted")
	}
}
