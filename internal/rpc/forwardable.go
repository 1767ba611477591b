package rpc

import (
	"context"

	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/metadata"

	"github.com/seqsvr/seqsvr/internal/access"
)

// FromClient reports whether a call comes directly from a client, rather than from a node or
// through forwarding. Handlers forward only such calls, which prevents forwarding loops.
func FromClient(ctx context.Context) bool {
	md, _ := metadata.FromIncomingContext(ctx)
	c := access.From(ctx)
	return c.Addr != "" && c.Node == "" && len(md.Get(forHeader)) == 0
}
