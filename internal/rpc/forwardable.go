package rpc

import (
	"context"

	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/metadata"

	"github.com/seqsvr/seqsvr/internal/access"
)

// FromClient reports whether a handler's call comes directly from a client. It is false for
// authenticated nodes and for forwarded calls, so forwarding only such calls cannot loop.
func FromClient(ctx context.Context) bool {
	md, _ := metadata.FromIncomingContext(ctx)
	c := access.From(ctx)
	return c.Addr != "" && c.Node == "" && len(md.Get(forHeader)) == 0
}
