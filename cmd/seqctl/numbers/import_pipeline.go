package numbers

import (
	"cmp"
	"sync"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/counterfile"
)

// pipelineRows is the number of rows that pipelined passes on at a time.
const pipelineRows = 4096

// pipelined has the result of each(visit), but visits one batch of rows in another goroutine while each
// reads the next. The rows keep their order, and none is visited after an error.
func pipelined(each func(func(counterfile.Row) error) error, visit func(counterfile.Row) error) error {
	var reading []counterfile.Row
	// The visiting goroutine owns batch and visitErr until it ends.
	var visiting sync.WaitGroup
	var batch []counterfile.Row
	var visitErr error
	passOn := func() error {
		visiting.Wait()
		if visitErr != nil {
			return visitErr
		}
		batch, reading = reading, batch[:0]
		visiting.Go(func() {
			for i := 0; i < len(batch) && visitErr == nil; i++ {
				visitErr = visit(batch[i])
			}
		})
		return nil
	}
	readErr := each(func(row counterfile.Row) error {
		if reading = append(reading, row); len(reading) < pipelineRows {
			return nil
		}
		return passOn()
	})
	_ = passOn() // visitErr keeps the error
	visiting.Wait()
	return cmp.Or(visitErr, readErr)
}
