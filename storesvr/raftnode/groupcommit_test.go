package raftnode

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const fakeCommit = 2 * time.Millisecond

type timedFuture struct {
	raft.ApplyFuture
	began time.Time
	data  []byte
}

func (f timedFuture) Error() error {
	time.Sleep(time.Until(f.began.Add(fakeCommit)))
	return nil
}

func TestGroupCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := groupCommit{apply: func(data []byte) raft.ApplyFuture { return timedFuture{began: time.Now(), data: data} }}
		var mu sync.Mutex
		writes := map[time.Time]bool{}
		propose := func(id byte) (waited time.Duration) {
			called := time.Now()
			f := g.propose([]byte{id}).(timedFuture)
			if waited = f.began.Sub(called); f.data[0] != id || waited > groupWaitMax {
				t.Errorf("batch %d got the result of %d after waiting %v", id, f.data[0], waited)
			}
			mu.Lock()
			defer mu.Unlock()
			writes[f.began] = true
			return waited
		}
		var wg sync.WaitGroup
		for id := range byte(3) {
			wg.Go(func() {
				for range 50 {
					time.Sleep(time.Duration(1+id) * 170 * time.Microsecond)
					propose(id)
				}
			})
		}
		wg.Wait()
		if len(writes) > 60 {
			t.Errorf("three busy AllocSvrs took %d writes for 50 batches each", len(writes))
		}
		propose(0) // may wait once for those that have left
		for range 5 {
			if waited := propose(0); waited != 0 {
				t.Errorf("a lone batch waited %v", waited)
			}
		}
	})
}
