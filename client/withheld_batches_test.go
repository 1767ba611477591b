package client_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

func TestSilentNearNodeGetsNoSecondBatchThatCannotBeRetried(t *testing.T) {
	const maxBatch = 10
	for name, test := range map[string]struct {
		// latency is that of the node's last reply, and idle the time since.
		latency, idle time.Duration
		firstKeys     int
		id            [16]byte
		batches       int
	}{
		"near":          {firstKeys: 5, batches: 1},
		"distant":       {latency: late, firstKeys: 5, batches: 2},
		"near long ago": {idle: time.Minute, firstKeys: 5, batches: 2},
		"light traffic": {firstKeys: 1, batches: 2},
		"full batch":    {firstKeys: maxBatch, batches: 2},
		"request ID":    {firstKeys: 5, id: [16]byte{1}, batches: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1")
			n := f.nodes["a:1"]
			n.latency = test.latency
			c := dial(t, f, client.WithMaxBatch(maxBatch))
			succeeds(c.Alloc(t.Context(), client.UID(0)))(t)
			time.Sleep(test.idle)

			stuck := f.block("a:1")
			f.change(func() { n.arrivals = 0 })
			var calls sync.WaitGroup
			calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(test.firstKeys, 1)))(t) })
			synctest.Wait()
			second := []client.Request{{Key: client.UID(0), N: 1, RequestID: test.id}}
			calls.Go(func() { succeeds(c.AllocMany(t.Context(), second))(t) })
			time.Sleep(time.Second)
			f.change(func() {
				if n.arrivals != test.batches {
					t.Errorf("%s: the node got %d batches, want %d", name, n.arrivals, test.batches)
				}
			})
			close(stuck)
			calls.Wait()
		})
	}
}

func TestBatchesStopOverlappingOnceTheyAreNotFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		n := f.nodes["a:1"]
		c := dial(t, f, client.WithMaxBatch(10))
		succeeds(c.Alloc(t.Context(), client.UID(0)))(t)
		var calls sync.WaitGroup
		call := func(keys int, first uint64) {
			calls.Go(func() { succeeds(c.AllocMany(t.Context(), groupOf(keys, first)))(t) })
			time.Sleep(late)
		}
		full := f.block("a:1")
		f.change(func() { n.arrivals = 0 })
		call(10, 100)
		partial := f.block("a:1")
		call(5, 200)
		call(5, 300)
		close(full)
		time.Sleep(time.Second)
		f.change(func() {
			if n.arrivals != 2 {
				t.Errorf("the node got %d batches, want the full one and one more", n.arrivals)
			}
		})
		close(partial)
		calls.Wait()
	})
}

func TestBatchThatEndsBeforeARunCountsAsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		n := f.nodes["a:1"]
		c := dial(t, f, client.WithMaxBatch(10))
		succeeds(c.Alloc(t.Context(), client.UID(0)))(t)
		stuck := f.block("a:1")
		f.change(func() { n.arrivals = 0 })
		time.AfterFunc(time.Second, func() {
			defer close(stuck)
			f.change(func() {
				if n.arrivals != 2 {
					t.Errorf("the node got %d batches, want 2", n.arrivals)
				}
			})
		})
		run := slices.Repeat(groupOf(1, 100), 5)
		succeeds(c.AllocMany(t.Context(), append(groupOf(8, 1), run...)))(t)
	})
}
