package allocsvr

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestBulkWorkShrinksWhileCallersWait(t *testing.T) {
	const keys = 8000
	importAll := func(t *testing.T, a *node) {
		asks := make([]issue.Advance, keys)
		for i := range asks {
			asks[i] = issue.Advance{Key: uid(uint64(i)), To: 50}
		}
		a.AdvanceEach(context.Background(), asks, time.Second)
		if slices.ContainsFunc(asks, func(a issue.Advance) bool { return a.Err != nil || a.Now != 50 }) {
			t.Error("the import is incomplete")
		}
	}
	wait := func(*testing.T, *node) { time.Sleep(40 * time.Second) }
	for name, job := range map[string]struct {
		kind state.OpKind
		run  func(*testing.T, *node)
	}{"import": {state.OpAdvance, importAll}, "quiet keys": {state.OpReserve, wait}, "evictions": {state.OpReleaseKey, wait}} {
		t.Run(name, func(t *testing.T) {
			inRig(t, storetest.Config{Auto: true, Sections: 1}, func(r *rig) {
				a := r.boot("a1", idleAfter(20*time.Second))
				touchAll(t, a, keys, everyUID, 1)
				batches, operations := len(r.store.Executed()), r.operations(job.kind)
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				go func() {
					for u := uint64(keys); notify.Pause(ctx, 500*time.Millisecond); u++ {
						_, _ = a.Local().AllocOne(ctx, uid(u), 1, nil)
					}
				}()
				job.run(t, a)
				if done := r.operations(job.kind) - operations; done < keys {
					t.Errorf("only %d of %d keys were written", done, keys)
				}
				for _, b := range r.store.Executed()[batches:] {
					if len(b.Ops) > admission.BusyKeys+128 { // An eviction completes its page.
						t.Errorf("a batch has %d operations", len(b.Ops))
					}
				}
			})
		})
	}
}

func TestImportThatWaitsForAMigrationHoldsUpNoOther(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		a := r.boot("a1")
		r.store.Freeze(migratingRange)
		settle()
		a.take(t, uid(1<<30), 1)
		advance := func(first uint64, timeout time.Duration) error {
			asks := make([]issue.Advance, admission.BusyKeys)
			for i := range asks {
				asks[i] = issue.Advance{Key: uid(first + uint64(i)), To: 50}
			}
			a.AdvanceEach(context.Background(), asks, timeout)
			return asks[0].Err
		}
		frozen := make(chan error)
		go func() { frozen <- advance(1, time.Second) }()
		settle()
		if err := advance(1<<20, 100*time.Millisecond); err != nil {
			t.Error(err)
		}
		if <-frozen == nil {
			t.Error("a frozen key was advanced")
		}
	})
}
