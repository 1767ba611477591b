package client_test

import (
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestDiffReportsHowFarReaderIsBehindOrAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f)
		f.change(func() { f.Counters["uid/1"] = 10; f.Counters["conv/x"] = math.MaxInt64 })
		x := client.Name("conv", "x")
		got, err := c.Diff(t.Context(), []client.Mark{
			{client.UID(1), 4}, {client.UID(1), 10}, {client.UID(1), 12}, {client.UID(2), 0}, {x, 0}, {x, math.MaxInt64},
		})
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range []struct{ current, missing, ahead int64 }{
			{10, 6, 0}, {10, 0, 0}, {10, 0, 2}, {0, 0, 0}, {math.MaxInt64, math.MaxInt64, 0}, {math.MaxInt64, 0, 0},
		} {
			if d := got[i]; d.Current != want.current || d.Missing != want.missing || d.Ahead != want.ahead || d.Err != nil {
				t.Errorf("%d: %+v, want %+v", i, d, want)
			}
		}
		if got, err := c.Diff(t.Context(), []client.Mark{{client.UID(1), -1}}); got != nil || !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("a negative mark: %v, %v", got, err)
		}
		if got, err := c.Diff(t.Context(), nil); len(got) != 0 || err != nil {
			t.Errorf("no marks: %v, %v", got, err)
		}
	})
}

func TestDiffCountsMissingNumbersInGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1", "b:1")
		c := dial(t, f, client.WithMaxBatch(2))
		x := client.Name("conv", "x")
		f.change(func() {
			f.Counters["uid/1"], f.Counters["uid/2"], f.Counters["uid/3"], f.Counters["conv/x"] = 30, 5, 9, 100
			f.Gaps["uid/1"] = []*seqpb.Gap{{From: 2, To: 3}, {From: 8, To: 12}, {From: 28, To: 40}}
			f.Gaps["conv/x"] = []*seqpb.Gap{{From: 11, To: 100}}
		})
		marks := []client.Mark{{client.UID(1), 0}, {client.UID(1), 9}, {client.UID(1), 30}, {client.UID(2), 1}, {x, 10}, {x, 50}, {client.UID(3), 3}}
		want := []int64{10, 6, 0, 0, 90, 50, 0}
		check := func(gapsCalls int) {
			t.Helper()
			got, err := c.Diff(t.Context(), marks)
			if err != nil {
				t.Fatal(err)
			}
			for i, d := range got {
				if d.InHoles != want[i] || d.Missing != d.Current-d.Last {
					t.Errorf("%+v, want %d in gaps", d, want[i])
				}
			}
			asked := 0
			for _, n := range f.nodes {
				asked += n.gapsAsked
			}
			if asked != gapsCalls {
				t.Errorf("%d calls of Gaps, want %d", asked, gapsCalls)
			}
		}
		check(0)
		// Nodes that count no gaps are asked for the 4 uids and 2 names that are behind, by twos.
		f.change(func() { f.SeparateGaps = true })
		check(3)
		// Diff still counts the unseen numbers when it cannot read the key's gaps.
		f.change(func() {
			for _, n := range f.nodes {
				n.noGaps = true
			}
		})
		begun := time.Now()
		got, err := c.Diff(t.Context(), marks[:3])
		if err != nil || got[0].Missing != 30 || got[0].InHoles != -1 || got[2].InHoles != 0 || time.Since(begun) > 2*time.Second {
			t.Errorf("%+v, %v after %v", got, err, time.Since(begun))
		}
	})
}

func TestDiffReportsFailuresPerKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c := dial(t, f)
		f.change(func() {
			f.Counters["uid/1"] = 3
			f.nodes["a:1"].refuse = func(keys []string) error {
				if slices.Contains(keys, "x") || slices.Contains(keys, "conv/x") {
					return status.Refusef(seqpb.Code_CODE_UNAUTHORIZED, "no")
				}
				return nil
			}
		})
		got, err := c.Diff(t.Context(), []client.Mark{{client.UID(1), 1}, {client.Name("conv", "x"), 7}})
		var partial *client.PartialError
		if !errors.As(err, &partial) || partial.Failed != 1 {
			t.Fatalf("%v", err)
		}
		if d := got[0]; d.Missing != 2 || d.Err != nil {
			t.Errorf("the good key: %+v", d)
		}
		if d := got[1]; d.Missing != 0 || d.Ahead != 0 || d.Last != 7 || !errors.Is(d.Err, client.ErrUnauthorized) {
			t.Errorf("the failed key says something: %+v", d)
		}
	})
}

func TestUnreadHasNoCountAcrossAGap(t *testing.T) {
	for inGaps, want := range map[int64]int64{0: 5, 1: 0, 5: 0, -1: 0} {
		if n, ok := (client.Difference{Missing: 5, InHoles: inGaps}).Unread(); n != want || ok != (want > 0) {
			t.Errorf("with %d numbers in gaps: got %d, %t", inGaps, n, ok)
		}
	}
}
