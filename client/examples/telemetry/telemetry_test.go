package telemetry

import (
	"maps"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
)

func TestCallsBecomeChildSpans(t *testing.T) {
	recorder := tracetest.NewSpanRecorder()
	tracer := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder)).Tracer("test")
	cluster := clienttest.Start(t, 1)
	c := cluster.Client(t, client.WithOnCall(Spans(tracer)))
	cluster.Fail(client.UID(2), client.KindExhausted)

	ctx, parent := tracer.Start(t.Context(), "send a message")
	defer parent.End()
	_, _ = c.Alloc(ctx, client.UID(1))
	_, _ = c.Alloc(ctx, client.UID(2))

	spans := recorder.Ended()
	if len(spans) != 2 {
		t.Fatalf("got %d spans", len(spans))
	}
	served, failed := spans[0], spans[1]
	if served.Name() != "seqsvr alloc" || served.Parent().SpanID() != parent.SpanContext().SpanID() || served.Status().Code != codes.Unset ||
		!slices.Contains(served.Attributes(), attribute.String("seqsvr.node", cluster.Addrs()[0])) {
		t.Errorf("the served call became %+v", served)
	}
	if got := failed.Status(); got.Code != codes.Error || got.Description != "exhausted" {
		t.Errorf("the failed call has the status %v", got)
	}
}

func TestCallsAreCountedByOutcome(t *testing.T) {
	registry, cluster := prometheus.NewRegistry(), clienttest.Start(t, 1)
	c := cluster.Client(t, client.WithOnCall(Metrics(registry)))
	cluster.Fail(client.UID(2), client.KindExhausted)
	for uid := range uint64(3) {
		_, _ = c.Alloc(t.Context(), client.UID(uid))
	}

	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]uint64{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			got[family.GetName()+" "+m.GetLabel()[len(m.GetLabel())-1].GetValue()] = m.GetHistogram().GetSampleCount()
		}
	}
	want := map[string]uint64{"seqsvr_client_call_seconds ok": 2, "seqsvr_client_call_seconds exhausted": 1, "seqsvr_client_queued_seconds alloc": 3}
	if !maps.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}
