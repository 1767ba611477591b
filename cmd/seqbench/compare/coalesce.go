package main

import (
	"runtime"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

const batchTarget = 1000

type queuedCall struct {
	names   []string
	numbers []uint64
	done    chan error
}

// coalesce merges concurrent calls into batches, without waiting for a batch to fill. It sends one
// batch at a time, because on loopback more concurrency only makes the batches smaller.
func coalesce(box *sandbox, send bench.Driver) bench.Driver {
	queue := make(chan queuedCall, maxCallers)
	box.onClose(func() { close(queue) })
	go func() {
		for first := range queue {
			runtime.Gosched() // let more calls arrive, so that the batch is larger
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
