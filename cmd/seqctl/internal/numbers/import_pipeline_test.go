package numbers

import (
	"errors"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/cmd/internal/counters"
)

func TestPipelinedVisitsRowsInOrderUpToTheFirstError(t *testing.T) {
	errRead, errVisit := errors.New("read"), errors.New("visit")
	for _, c := range []struct {
		name            string
		rows, failingAt int
		readErr         error
		wantVisited     int
		wantErr         error
	}{
		{name: "no rows"},
		{name: "whole batches", rows: 2 * pipelineRows, wantVisited: 2 * pipelineRows},
		{name: "a partial batch", rows: pipelineRows + 1, wantVisited: pipelineRows + 1},
		{name: "reading fails", rows: 3, readErr: errRead, wantVisited: 3, wantErr: errRead},
		{name: "an early row fails", rows: 5 * pipelineRows, failingAt: 2, wantVisited: 2, wantErr: errVisit},
		{name: "the last row fails before reading does", rows: 3, failingAt: 3, readErr: errRead, wantVisited: 3, wantErr: errVisit},
	} {
		t.Run(c.name, func(t *testing.T) {
			read, visited := 0, 0
			err := pipelined(func(visit func(counters.Row) error) error {
				for read < c.rows {
					read++
					if err := visit(counters.Row{Line: read}); err != nil {
						return err
					}
				}
				return c.readErr
			}, func(row counters.Row) error {
				if visited++; row.Line != visited {
					t.Errorf("visit %d is of line %d", visited, row.Line)
				}
				if row.Line == c.failingAt {
					return errVisit
				}
				return nil
			})
			if visited != c.wantVisited || !errors.Is(err, c.wantErr) || read > visited+2*pipelineRows {
				t.Errorf("read %d rows and visited %d: %v", read, visited, err)
			}
		})
	}
}

func TestPipelinedHoldsFewLongRows(t *testing.T) {
	const rowsPerBatch = 16
	line := "a,1," + strings.Repeat("x", pipelineBytes/rowsPerBatch) + "\n"
	file := strings.NewReader("key,seq,note\n" + strings.Repeat(line, 3*rowsPerBatch))
	r, err := counters.NewReader(file, counters.Options{Delimiter: ","})
	if err != nil {
		t.Fatal(err)
	}
	read, errVisit := 0, errors.New("visit")
	err = pipelined(func(visit func(counters.Row) error) error {
		return r.Each(func(row counters.Row) error {
			read++
			return visit(row)
		})
	}, func(counters.Row) error { return errVisit })
	if read > 2*rowsPerBatch || !errors.Is(err, errVisit) {
		t.Errorf("read %d rows ahead of the first visit: %v", read, err)
	}
}
