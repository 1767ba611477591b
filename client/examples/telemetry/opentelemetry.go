package telemetry

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/seqsvr/seqsvr/client"
)

// Spans returns a hook that records each call as a child of the span in its context.
func Spans(tracer trace.Tracer) func(context.Context, client.CallEvent) {
	return func(ctx context.Context, e client.CallEvent) {
		ended := time.Now()
		_, span := tracer.Start(ctx, "seqsvr "+e.Operation,
			trace.WithSpanKind(trace.SpanKindClient), trace.WithTimestamp(ended.Add(-e.Duration)),
			trace.WithAttributes(
				attribute.String("seqsvr.space", e.Space),
				attribute.Int("seqsvr.keys", e.Keys),
				attribute.String("seqsvr.node", e.Node),
				attribute.Int("seqsvr.attempts", e.Attempts),
				attribute.Float64("seqsvr.queued_seconds", e.Queued.Seconds()),
				attribute.Float64("seqsvr.node_seconds", e.NodeTime.Seconds()),
			))
		if e.Err != nil {
			span.SetStatus(codes.Error, outcome(e.Err)) // The error's text would put the key's name into the trace.
		}
		span.End(trace.WithTimestamp(ended))
	}
}
