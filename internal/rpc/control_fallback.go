package rpc

import (
	"context"

	kitex "github.com/cloudwego/kitex/client"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/codes"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/status"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/control"
)

// controlFallback repeats a call in its released form if the server lacks the Control service.
type controlFallback struct {
	current kitex.Client
	old     seqpb.Control
}

func (c controlFallback) Call(ctx context.Context, method string, request, response any) error {
	err := c.current.Call(ctx, method, request, response)
	if st, ok := status.FromError(err); !ok || st.Code() != codes.Unimplemented {
		return err
	}
	return control.NewServiceInfo().Methods[method].Handler()(ctx, c.old, request, response)
}
