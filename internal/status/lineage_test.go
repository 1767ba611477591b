package status

import (
	"testing"
	"time"
)

func TestARecoverySupersedesEveryEarlierBootstrapID(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	const released = "99999999-2222-4333-8444-555555555555"
	created := NewBootstrapID(now)
	first := Successor(created, now)
	withClockBehind := Successor(first, now.Add(-time.Hour))
	fromTheSameBackup := Successor(created, now.Add(-time.Hour), withClockBehind, first)
	restartedEmpty := NewBootstrapID(now.Add(time.Minute))
	withoutBackup := Successor(NewBootstrapID(now.Add(time.Hour)), now.Add(time.Hour))
	order := []string{released, created, first, withClockBehind, fromTheSameBackup, restartedEmpty, withoutBackup}
	for i, id := range order {
		for j, other := range order {
			if want := i > j && id != created && id != restartedEmpty; Supersedes(id, other) != want {
				t.Errorf("Supersedes(%s, %s) is %v", id, other, !want)
			}
		}
		if Supersedes(id, "") {
			t.Errorf("%s supersedes a store without data", id)
		}
	}
}

func TestCopiesAreOrderedByRecoveryThenRestoreThenLogIndex(t *testing.T) {
	recovered := Successor("origin", time.Unix(1_800_000_000, 0))
	order := []Progress{{"origin", 0, 10}, {"origin", 0, 900}, {"origin", 5000, 20}, {recovered, 100, 15}, {recovered, 100, 16}}
	stranger := Progress{Successor("stranger", time.Unix(1_900_000_000, 0)), 0, 50}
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
