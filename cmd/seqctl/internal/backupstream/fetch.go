// Package backupstream downloads a backup from the leader of a Set.
package backupstream

import (
	"context"
	"errors"
	"io"

	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Fetch writes what a leader sends. A refusal comes before anything else.
func Fetch(ctx context.Context, conn *rpc.AdminConn, q *seqpb.BackupRequest, w io.Writer) (*seqpb.Refusal, error) {
	q.MaxVersion = state.MaxVersion
	s, err := conn.Backup(ctx, q)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	for begun := false; ; begun = true {
		chunk, err := s.Recv()
		if begun && err != nil && !errors.Is(err, io.EOF) {
			return nil, errors.New(err.Error()) // what was written is there: this is not for another store to go on with
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil, errors.New("the leader stopped in the middle: try again")
		case err != nil:
			return nil, err
		case chunk.Refusal.GetCode() != seqpb.RefusalCode_REFUSAL_NONE:
			return chunk.Refusal, nil
		case chunk.Done:
			return nil, nil
		}
		if _, err := w.Write(chunk.Data); err != nil {
			return nil, err
		}
	}
}
