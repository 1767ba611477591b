package main

import (
	"runtime"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

// batchTarget is the number of names at which a batch accepts no more calls.
const batchTarget = 1000

type queuedCall struct {
	names   []string
	numbers []uint64
	done    chan error
}

// coalesce merges concurrent calls into batches and sends one at a time, without waiting to fill it.
// On loopback, a second batch in flight only makes the batches smaller.
func coalesce(box *sandbox, send bench.Driver) bench.Driver {
	queue := make(chan queuedCall, maxCallers)
	box.onClose(func() { close(queue) })
	go func() {
		for first := range queue {
			runtime.Gosched() // Let the callers of the previous batch queue again.
			calls, names := []queuedCall{first}, append([]string(nil), first.names...)
			for len(queue) > 0 && len(names) < batchTarget {
				c := <-queue
				calls, names = append(calls, c), append(names, c.names...)
			}
			numbers := make([]uint64, len(names))
			err := send(names, numbers)
			for _, c := range calls {
				numbers = numbers[copy(c.numbers, numbers):]
				c.done <- err
			}
		}
	}()
	return func(names []string, numbers []uint64) error {
		done := make(chan error, 1)
		queue <- queuedCall{names, numbers, done}
		return <-done
	}
}

func callSubset(d bench.Driver, indexes []int, names []string, numbers []uint64) error {
	subset, got := make([]string, len(indexes)), make([]uint64, len(indexes))
	for i, at := range indexes {
		subset[i] = names[at]
	}
	err := d(subset, got)
	for i, at := range indexes {
		numbers[at] = got[i]
	}
	return err
}
