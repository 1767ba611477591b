package admission

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// load runs jobs for a simulated second on stores that answer in 5 ms. It returns each job's keys, and
// the most that were in flight.
func load(t *testing.T, g *Throttle, jobs int, callers bool) (sent []int, most int) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var mu sync.Mutex
	var running sync.WaitGroup
	flying := 0
	sent = make([]int, jobs)
	if callers {
		g.NoteCallers()
	}
	for job := range jobs {
		running.Go(func() {
			_ = EachPiece(ctx, g, make([]struct{}, 1<<30), func(piece []struct{}) error {
				mu.Lock()
				flying += len(piece)
				most = max(most, flying)
				mu.Unlock()
				time.Sleep(5 * time.Millisecond)
				if callers {
					g.NoteCallers()
				}
				mu.Lock()
				defer mu.Unlock()
				flying -= len(piece)
				sent[job] += len(piece)
				return ctx.Err()
			})
		})
	}
	running.Wait()
	return sent, most
}

func TestBulkWorkShrinksWhileCallersWaitButNeverStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Throttle
		// A piece and its rest take 20 ms, so ten jobs get five turns each.
		sent, most := load(t, &g, 10, true)
		if most != BusyKeys || slices.Min(sent) != 5*BusyKeys || slices.Max(sent) > 6*BusyKeys {
			t.Errorf("beside callers: %d keys in flight, and the jobs sent %v", most, sent)
		}
		time.Sleep(busyFor)
		sent, most = load(t, &g, 10, false)
		if most != IdleKeys || slices.Min(sent) < 60*PieceKeys {
			t.Errorf("without callers: %d keys in flight, and the jobs sent %v", most, sent)
		}
		if g.flying != 0 || len(g.waiting) != 0 {
			t.Errorf("the canceled jobs left %d keys and %d pieces", g.flying, len(g.waiting))
		}
	})
}
