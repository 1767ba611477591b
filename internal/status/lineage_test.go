package status

import (
	"testing"
	"time"
)

func TestEachDisasterRecoveryGivesSetANewerID(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	first := Successor("origin", now)
	withClockBehind := Successor(first, now.Add(-time.Hour))
	fromTheSameBackup := Successor("origin", now.Add(time.Minute))
	order := []string{"origin", first, withClockBehind, fromTheSameBackup}
	for i, id := range order {
		for j, other := range order {
			if Supersedes(id, other) != (i > j) {
				t.Errorf("Supersedes(%s, %s) is %v", id, other, i <= j)
			}
		}
		if Supersedes(id, "stranger") || Supersedes(id, "") || Supersedes(Successor("stranger", now.Add(time.Hour)), id) {
			t.Errorf("%s is related to another Set", id)
		}
	}
}
