package rpc

import (
	"reflect"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestEveryAdminRPCIsClassifiedAsSafeOrUnsafeToRetry(t *testing.T) {
	for _, service := range []reflect.Type{reflect.TypeFor[seqpb.Admin](), reflect.TypeFor[seqpb.SetAdmin](), reflect.TypeFor[seqpb.Control]()} {
		for method := range service.Methods() {
			request := method.Type.In(0)
			if request.Kind() != reflect.Pointer {
				request = method.Type.In(1)
			}
			if !strings.HasSuffix(request.String(), "Request") {
				t.Fatalf("%s: %v is not a request", method.Name, request)
			}
			if RetryOf(reflect.New(request.Elem()).Interface()) == unclassified {
				t.Errorf("add the request of %s to RetryOf", method.Name)
			}
		}
	}
}

func TestOnlyIdempotentAdminRequestsAreSafeToRetry(t *testing.T) {
	for _, c := range []struct {
		request any
		safe    bool
	}{
		{&seqpb.DrainRequest{}, true},
		{&seqpb.DrainRequest{Remove: true}, false},
		{&seqpb.RebalanceRequest{DryRun: true}, true},
		{&seqpb.RebalanceRequest{}, false},
		{&seqpb.SetMoveRequest{DryRun: true}, true},
		{&seqpb.SetMoveRequest{}, false},
		{&seqpb.ReopenSetRequest{}, false},
		{&seqpb.AllocRequest{}, false},
	} {
		if got := RetryOf(c.request).Safe(); got != c.safe {
			t.Errorf("%T %v: safe = %t, want %t", c.request, c.request, got, c.safe)
		}
	}
}
