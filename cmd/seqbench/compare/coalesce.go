package main

import (
	"runtime"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

const (
	batchTarget = 1000
	// overlappingBatches is how many batches may be in flight if the network or the syncs are delayed.
	overlappingBatches = 4
)

// queuedCall has the names of counters, or the rows of messages.
type queuedCall[Name any] struct {
	names   []Name
	numbers []uint64
	done    chan error
}

// coalesce merges concurrent calls into batches, without waiting for a batch to fill. It sends one
// batch at a time, because on loopback more concurrency only makes the batches smaller.
func coalesce(box *sandbox, send bench.Driver) bench.Driver { return coalesceOver(box, 1, send) }

// coalesceOverlapping is coalesce for a server that can work on several batches with the same names. If
// there are delays, a call would otherwise spend much of its time waiting for the batch before it.
func coalesceOverlapping(box *sandbox, send bench.Driver) bench.Driver {
	if box.runsFleet() {
		return send // Each call takes a connection of its own from the pool.
	}
	if box.delays == (delays{}) {
		return coalesce(box, send)
	}
	return coalesceOver(box, overlappingBatches, send)
}

func coalesceOver[Name any](box *sandbox, senders int, send func([]Name, []uint64) error) func([]Name, []uint64) error {
	queue := make(chan queuedCall[Name], maxCallers)
	box.onClose(func() { close(queue) })
	slots := make(chan struct{}, senders)
	go func() {
		for first := range queue {
			slots <- struct{}{}
			runtime.Gosched() // let more calls arrive, so that the batch is larger
			calls, names := []queuedCall[Name]{first}, append([]Name(nil), first.names...)
			for len(queue) > 0 && len(names) < batchTarget {
				c := <-queue
				calls, names = append(calls, c), append(names, c.names...)
			}
			answer := func() {
				numbers := make([]uint64, len(names))
				err := send(names, numbers)
				for _, c := range calls {
					numbers = numbers[copy(c.numbers, numbers):]
					c.done <- err
				}
				<-slots
			}
			if senders == 1 {
				answer()
			} else {
				go answer()
			}
		}
	}()
	return func(names []Name, numbers []uint64) error {
		done := make(chan error, 1)
		queue <- queuedCall[Name]{names, numbers, done}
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
