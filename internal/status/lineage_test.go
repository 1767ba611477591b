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

func TestLineageRemembersTheNewestRecoveryInAnyOrder(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	first := Successor("origin", now)
	second := Successor(first, now)
	var l Lineage
	for _, id := range []string{"origin", second, first, "origin", Successor("stranger", now)} {
		l.Note(id)
	}
	for id, want := range map[string]bool{"origin": true, first: true, second: false, "stranger": true, "other": false, "": false} {
		if l.Superseded(id) != want {
			t.Errorf("Superseded(%q) is %v", id, !want)
		}
	}
}

func TestCopiesAreOrderedByRecoveryThenRestoreThenLogIndex(t *testing.T) {
	recovered := Successor("origin", time.Unix(1_800_000_000, 0))
	order := []Progress{{"origin", 0, 10}, {"origin", 0, 900}, {"origin", 5000, 20}, {recovered, 100, 15}, {recovered, 100, 16}}
	stranger := Progress{"stranger", 0, 50}
	for i, p := range order {
		for j, other := range order {
			if p.NewerThan(other) != (i > j) || !p.Related(other) {
				t.Errorf("%v and %v are in the wrong order", p, other)
			}
		}
		if p.Related(stranger) || p.NewerThan(stranger) || stranger.NewerThan(p) {
			t.Errorf("%v is ordered against another bootstrap", p)
		}
	}
}
