package main

import (
	"context"
	"io"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// readTables reads the files of --counters, and returns their spaces. It relies on checkCluster to refuse data
// with an unfinished incoming migration, whose keys would get neither their rows nor the margin.
func (r *recovering) readTables(ctx context.Context, out io.Writer, settings *state.Meta) (exempt []terms.SpaceID, err error) {
	if len(r.counters.Spaces()) == 0 {
		return nil, nil
	}
	if err := r.counters.Read(ctx, out, settings, r.Store.Data); err != nil {
		return nil, err
	}
	for _, t := range r.counters.Tables() {
		exempt = append(exempt, t.Space.ID)
	}
	return exempt, nil
}
