package numbers

import (
	"cmp"
	"sync"

	"github.com/seqsvr/seqsvr/cmd/internal/counters"
)

// A batch of pipelined ends when it reaches either limit.
const (
	pipelineRows  = 4096
	pipelineBytes = 4 << 20
)

// pipelined has the result of each(visit), but visits one batch of rows in another goroutine while each
// reads the next. The rows keep their order, and none is visited after an error.
func pipelined(each func(func(counters.Row) error) error, visit func(counters.Row) error) error {
	var reading []counters.Row
	var readingBytes int
	// The visiting goroutine owns batch and visitErr until it ends.
	var visiting sync.WaitGroup
	var batch []counters.Row
	var visitErr error
	passOn := func() error {
		visiting.Wait()
		if visitErr != nil {
			return visitErr
		}
		batch, reading = reading, batch[:0]
		clear(reading[:cap(reading)]) // A shorter batch would keep the earlier rows in memory.
		readingBytes = 0
		visiting.Go(func() {
			for i := 0; i < len(batch) && visitErr == nil; i++ {
				visitErr = visit(batch[i])
			}
		})
		return nil
	}
	readErr := each(func(row counters.Row) error {
		reading = append(reading, row)
		readingBytes += row.Bytes
		if len(reading) < pipelineRows && readingBytes < pipelineBytes {
			return nil
		}
		return passOn()
	})
	_ = passOn() // visitErr keeps the error
	visiting.Wait()
	return cmp.Or(visitErr, readErr)
}
