package router

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/seqsvr/seqsvr/internal/terms"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func advance(table *Table, version uint64, owner terms.SessionID) Delta {
	s := table.Sets[0]
	return Delta{Cluster: table.Cluster, ClusterID: table.ClusterID, MapVersion: 1, Sets: []SetDelta{{
		Name: "s1", Version: version, Since: version - 1, SectionCount: testSections, Nodes: s.Nodes, Stores: s.Stores,
		Changes: []Change{{Section: 0, Owner: owner, Epoch: terms.Epoch(version)}},
	}}}
}

func TestSlowWatcherSkipsToNewestRouteTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHub(demo(t))
		first := h.Load()
		got := make(chan *Table)
		go func() {
			table, err := h.Wait(t.Context(), first)
			if err != nil {
				t.Error(err)
			}
			got <- table
			table, err = h.Wait(t.Context(), table)
			if err != nil {
				t.Error(err)
			}
			got <- table
		}()
		synctest.Wait()
		if err := h.Merge(advance(first, 8, 1)); err != nil {
			t.Fatal(err)
		}
		if v := (<-got).Sets[0].Version; v != 8 {
			t.Fatalf("woken with version %d, want 8", v)
		}
		for v := uint64(9); v <= 500; v++ {
			if err := h.Merge(advance(first, v, 1)); err != nil || h.Load().Sets[0].Version != v {
				t.Fatal(v, err)
			}
		}
		if v := (<-got).Sets[0].Version; v < 9 {
			t.Fatalf("woken with version %d", v)
		}
		table, err := h.Wait(t.Context(), first)
		if err != nil || table.Sets[0].Version != 500 {
			t.Fatalf("a late watcher gets %v, %v", table, err)
		}
	})
}

func TestWaitingForRouteUpdateEndsOnCancelOrClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHub(demo(t))
		ctx, cancel := context.WithCancel(t.Context())
		errs := make(chan error, 2)
		go func() { _, err := h.Wait(ctx, h.Load()); errs <- err }()
		synctest.Wait()
		cancel()
		if err := <-errs; !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v", err)
		}
		go func() { _, err := h.Wait(t.Context(), h.Load()); errs <- err }()
		synctest.Wait()
		h.Close()
		h.Close()
		if err := <-errs; !errors.Is(err, ErrHubClosed) {
			t.Fatalf("got %v", err)
		}
		if err := h.Merge(advance(h.Load(), 8, 1)); err != nil {
			t.Fatalf("a closed hub still holds the newest table: %v", err)
		}
	})
}

func TestRouteTableRevertsToOlderVersionOnlyByExplicitReplace(t *testing.T) {
	old := demo(t)
	h := NewHub(old)
	if err := h.Merge(advance(old, 8, 1)); err != nil {
		t.Fatal(err)
	}
	now := h.Load()
	if err := h.Merge(old.Whole()); err != nil || h.Load() != now || now.Sets[0].Version != 8 {
		t.Fatalf("%v, version %d", err, h.Load().Sets[0].Version)
	}
	restored := *old
	restored.ClusterID = "id-2"
	var foreign *ForeignError
	if err := h.Merge(restored.Whole()); !errors.As(err, &foreign) {
		t.Fatalf("got %v", err)
	}
	h.Replace(&restored)
	if h.Load() != &restored {
		t.Fatal("not replaced")
	}
	if err := h.Merge(restored.Whole()); err != nil || h.Load() != &restored {
		t.Fatalf("what is held counts as a change: %v", err)
	}
}
