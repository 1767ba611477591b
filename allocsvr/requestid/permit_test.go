package requestid

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestCacheTransferIsAcceptedOnlyFromAuthorizedSender(t *testing.T) {
	pass := []byte("the next owner's")
	permit := func(from, sec, epoch int) []byte {
		return state.Permit(pass, terms.SessionID(from), terms.Section(sec), terms.Epoch(epoch))
	}
	for name, c := range map[string]struct {
		permit []byte
		want   seqpb.RefusalCode
	}{
		"the owner":            {permit(1, 3, 5), seqpb.RefusalCode_REFUSAL_NONE},
		"nobody":               {nil, seqpb.RefusalCode_REFUSAL_INVALID},
		"another session":      {permit(9, 3, 5), seqpb.RefusalCode_REFUSAL_INVALID},
		"of another section":   {permit(1, 4, 5), seqpb.RefusalCode_REFUSAL_INVALID},
		"the owner before":     {permit(1, 3, 4), seqpb.RefusalCode_REFUSAL_INVALID},
		"who knows no secrets": {state.Permit([]byte("a guess"), 1, 3, 5), seqpb.RefusalCode_REFUSAL_INVALID},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewStage("c", 2, pass, 8)
			q := request(3, 1)
			for _, p := range q.Parts {
				p.Permit = c.permit
			}
			s.must(t, q, c.want)
			if _, ok := s.Open(3, 5); ok != (c.want == seqpb.RefusalCode_REFUSAL_NONE) {
				t.Errorf("used: %v", ok)
			}
		})
	}
}
