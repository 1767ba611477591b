package rpc

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/codes"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/status"
	"github.com/cloudwego/kitex/pkg/streaming"
)

// healthService is the standard gRPC health service (grpc.health.v1), which load balancers use to
// choose nodes. Its messages have one field each, so this file encodes them by hand.
const healthService = "Health"

// These are the status values of a HealthCheckResponse.
const (
	healthServing    = 1
	healthNotServing = 2
	healthUnknown    = 3
)

// healthPoll is how often a health watch polls readiness, for which there are no notifications.
const healthPoll = 500 * time.Millisecond

func (s *Server) serveHealth(ctx context.Context, method string, services []string, stream streaming.Stream) error {
	if method != "Check" && method != "Watch" {
		return s.unknownMethod(method)
	}
	var req rawMessage
	if err := stream.RecvMsg(&req); err != nil {
		return err
	}
	of := ""
	for rest := []byte(req); len(rest) > 0; {
		no, value, after, err := nextField(rest)
		if err != nil {
			return status.Errorf(codes.InvalidArgument, "health request: %v", err)
		}
		if rest = after; no == 1 {
			of = string(value)
		}
	}
	health := func() uint64 {
		switch {
		case of != "" && !slices.Contains(services, of):
			return healthUnknown
		case s.ready != nil && s.ready() != nil:
			return healthNotServing
		}
		return healthServing
	}
	last := health()
	if method == "Check" {
		if last == healthUnknown {
			return status.Errorf(codes.NotFound, "this port does not serve %q", of)
		}
		return sendHealth(stream, last)
	}
	if err := sendHealth(stream, last); err != nil {
		return err
	}
	poll := time.NewTicker(healthPoll)
	defer poll.Stop()
	for {
		select {
		case <-poll.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-s.streams.Done():
			return encodeStatus(ErrStopping).Err()
		}
		if now := health(); now != last {
			if err := sendHealth(stream, now); err != nil {
				return err
			}
			last = now
		}
	}
}

func sendHealth(stream streaming.Stream, health uint64) error {
	m := rawMessage(binary.AppendUvarint([]byte{1 << 3}, health))
	return stream.SendMsg(&m)
}
