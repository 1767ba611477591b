package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func atHour(hour int) time.Time { return start.Add(time.Duration(hour) * time.Hour) }

// savedAt returns a copy in the named folder, from a cluster of the Sets s1 and s2.
func savedAt(t *testing.T, set string, hour int) *Copy {
	s := backuptest.New("prod", "a")
	testenv.Must(t, s.Directory.CreateSet("s2", []string{"old.invalid:7110"}))
	s.Published = s.Directory.Published
	if set != "s1" {
		s.Genesis.Set, s.Genesis.BootstrapID, s.Directory, s.Ranges = set, "a-"+set, nil, nil
	}
	return &Copy{Name: fmt.Sprint(set, "-", hour), Origin: InFolder, Set: set, Made: atHour(hour), Meta: &s.Meta}
}

// recoveredAt returns a copy of a Set that was recovered on another machine at that hour.
func recoveredAt(t *testing.T, set string, hour int) *Copy {
	c := savedAt(t, set, hour)
	c.Meta.Genesis.BootstrapID = status.Successor(c.bootstrapID(), c.Made)
	c.Meta.Stores = map[string]state.StoreNode{"new": {ID: "new", RPCAddr: "new.invalid:7110"}}
	return c
}

// recordRecovery enters the recovery that a copy is from in the Set map of another.
func recordRecovery(t *testing.T, in, of *Copy) *Copy {
	m := savedAt(t, "s1", 0).Meta
	testenv.Must(t, m.Directory.UpdateSet(of.Set, of.Meta.StoreAddresses(), of.bootstrapID()))
	in.Meta.Published.Sets = m.Directory.Sets
	return in
}

// beside asks for the recovery of s1 while s2 runs with the data of a copy. If that is nil, s2 is excluded.
func beside(running *Copy) Request {
	q := firstSet
	q.Survivors = func(*Copy, []*Copy) []*state.Meta { return []*state.Meta{running.Meta} }
	if running == nil {
		q.Exclude, q.Survivors = Exclusions{"s2"}, func(*Copy, []*Copy) []*state.Meta { return nil }
	}
	return q
}

func expectRefusal(t *testing.T, q Request, want string, all ...*Copy) {
	t.Helper()
	if _, err := Decide(all, q); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// expectBase takes the base that it wants as the first copy.
func expectBase(t *testing.T, q Request, all ...*Copy) *Plan {
	t.Helper()
	p, err := Decide(all, q)
	testenv.Must(t, err)
	if p.Base != all[0] {
		t.Errorf("the base is %s, want %s", p.Base.Name, all[0].Name)
	}
	return p
}

func TestFolderDoesNotYieldToAFirstSetThatWasCreatedAgain(t *testing.T) {
	lost, created := savedAt(t, "s1", 1), savedAt(t, "s1", 2)
	created.Meta.Genesis.BootstrapID, created.Origin = status.NewBootstrapID(created.Made), OwnData
	q := beside(nil)
	q.ClusterID = "a"
	expectRefusal(t, q, "name s1-1 for the users", lost, created)
	lost.Origin = Nearby
	expectBase(t, q, created, lost)
	lost.Origin = Named
	expectBase(t, q, lost, created)
	lost.Origin, created.Origin = InFolder, InFolder
	expectBase(t, q, recoveredAt(t, "s1", 3), lost, created)
}

func TestRehearsalDoesNotReplaceALaterBackup(t *testing.T) {
	rehearsal, later := recoveredAt(t, "s1", 2), savedAt(t, "s1", 3)
	expectBase(t, beside(nil), rehearsal, savedAt(t, "s1", 1))
	expectRefusal(t, beside(nil), "rehearsal, pass --exclude s1-2; otherwise add --backup s1-2", rehearsal, later)
	rehearsal.Origin = Named
	expectBase(t, beside(nil), rehearsal, later)
}

func TestSetThatRunsWithoutItsRecoveryIsNoSurvivor(t *testing.T) {
	own, old, recovered := savedAt(t, "s1", 1), savedAt(t, "s2", 1), recoveredAt(t, "s2", 2)
	expectRefusal(t, beside(old), "rehearsal, pass --exclude s2-2", own, recovered)
	expectBase(t, beside(old), own, recovered, savedAt(t, "s2", 3))
	expectRefusal(t, beside(old), "rehearsal, pass --exclude s1-1", recordRecovery(t, own, recovered))
	expectBase(t, beside(recovered), own, recovered)
}

func TestRecoveryThatOnlyAnotherSetKnowsOfIsNotRepeated(t *testing.T) {
	old, result := savedAt(t, "s1", 1), recoveredAt(t, "s1", 2)
	other := recordRecovery(t, savedAt(t, "s2", 3), result)
	for _, q := range []Request{beside(other), beside(nil)} {
		q.Margin = 1000
		expectRefusal(t, q, "no backup here includes the last recovery of Set s1", old, other)
		expectBase(t, q, result, old, other)
		q.Exclude = append(q.Exclude, "s1")
		expectBase(t, q, old, other)
	}
}

func TestFirstSetKeepsTheRecoveryOfASetThatIsLostToo(t *testing.T) {
	for _, version := range []uint32{state.RecordedRecoveryVersion - 1, state.RecordedRecoveryVersion} {
		own, recovered := savedAt(t, "s1", 1), recoveredAt(t, "s2", 2)
		own.Meta.Version = version
		pre := expectBase(t, beside(nil), own, savedAt(t, "s2", 1), recovered).Predecessors()
		pre.supersede(own.Meta, state.StoreNode{ID: "n4"}, atHour(3))
		info, _ := own.Meta.Directory.Info("s2")
		recorded := info.Recovery == recovered.bootstrapID() && slices.Equal(info.Stores, recovered.Meta.StoreAddresses())
		called := own.Meta.Recovery.Replaced.Stores
		if want := version >= state.RecordedRecoveryVersion; recorded != want || slices.Contains(called, "old.invalid:7110") != want {
			t.Errorf("at cluster version %d, the Set map has %+v, and the leader calls %v", version, info, called)
		}
	}
}
