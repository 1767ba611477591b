// Package backupstream downloads a backup from the leader of a Set.
package backupstream

import (
	"context"
	"errors"
	"io"

	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Fetch writes the leader's backup stream to w. If the leader refuses the request, nothing is
// written.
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
			return nil, errors.New(err.Error()) // not retryable, because part of the backup is already written
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil, errors.New("the backup stream from the leader ended early: try again")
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
