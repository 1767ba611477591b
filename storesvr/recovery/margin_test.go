package recovery

import (
	"strings"
	"testing"
	"time"
)

// A newly started machine may have a wrong clock. If that made the backup seem too recent, the
// restore could repeat numbers.
func TestBackupAgeUsesLatestTimeWhenClocksDisagree(t *testing.T) {
	made := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	behind, right := made.Add(-5*time.Hour), made.Add(2*time.Hour)
	for _, clocks := range [][]time.Time{{right}, {behind, right}, {right, behind}} {
		if age, err := AgeOf(made, clocks...); age != 2*time.Hour || err != nil {
			t.Errorf("clocks %v: %v, %v", clocks, age, err)
		}
	}
	if age, err := AgeOf(made, behind, made.Add(-time.Second)); age != 0 || err != nil {
		t.Errorf("clocks that differ a little: %v, %v", age, err)
	}
	if _, err := AgeOf(made, behind, behind); err == nil || !strings.Contains(err.Error(), "--margin") {
		t.Errorf("every clock is behind: %v", err)
	}
}
