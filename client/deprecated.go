package client

import (
	"context"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// StartingConn is a Conn that also has blocking forms of StartAlloc and StartCurrent.
//
// Deprecated: Use Conn. The client does not call the blocking methods.
type StartingConn interface {
	Conn
	Alloc(context.Context, *seqpb.AllocRequest) (*seqpb.AllocReply, error)
	Current(context.Context, *seqpb.CurrentRequest) (*seqpb.CurrentReply, error)
}
