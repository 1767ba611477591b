package httpapi

import (
	"net/http"
	"testing"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestUnknownResultStaysInDoubtWhenOverloadIsItsCause(t *testing.T) {
	unknown := &status.Failure{Code: seqpb.Code_CODE_UNKNOWN_RESULT}
	for overloaded, err := range map[bool]error{false: unknown, true: status.BecauseOverloaded(unknown)} {
		p := problemOf(err)
		if p.Status != http.StatusGatewayTimeout || !p.MayHaveAllocated || p.Overloaded != overloaded {
			t.Errorf("overloaded %v: %+v", overloaded, *p)
		}
	}
}
