package cluster

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestRepeatedDiffIsAnsweredDuringAnElection(t *testing.T) {
	c := start(t, Options{Stores: 3, Allocs: 1, LeaseTTL: time.Minute})
	cl := dial(t, c)
	_, err := cl.Advance(t.Context(), client.UID(7), 50)
	must(t, err)
	expectDiff := func(last, missing, inHoles int64) {
		t.Helper()
		got, err := cl.Diff(t.Context(), []client.Mark{{Key: client.UID(7), Last: last}})
		must(t, err)
		if got[0].Missing != missing || got[0].InHoles != inHoles {
			t.Fatalf("after %d: %+v, want %d missing and %d in gaps", last, got[0], missing, inHoles)
		}
	}
	alloc(t, cl, 7)
	expectDiff(0, 51, 50)

	// Without a quorum, the election does not end.
	c.stores[0].kill()
	c.stores[1].kill()
	testenv.Eventually(t, time.Minute, "the last store does not lead", func() bool {
		leading, _ := c.Store(2).Leading()
		return !leading
	})
	alloc(t, cl, 7)
	expectDiff(50, 2, 0)
}
