package journal

import (
	"encoding/json"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// briefMax limits the text of a message.
const briefMax = 600

// Brief returns a one-line summary of a message. That is the start of its JSON, unless the message has
// encoded parts.
func Brief(body any) string {
	switch m := body.(type) {
	case *seqpb.ExecuteRequest:
		c, err := codec.DecodeCommand(m.Batch)
		if err != nil {
			return err.Error()
		}
		b, _ := c.(state.Batch)
		s := fmt.Sprintf("session=%d.%d seq=%d", b.Session, b.Incarnation, b.Seq)
		for i, op := range b.Ops {
			if i == 8 {
				s += fmt.Sprintf(" … %d ops", len(b.Ops))
				break
			}
			switch op.Kind {
			case state.OpReserve:
				s += fmt.Sprintf(" reserve(%s e%d cur=%d step=%d)", op.Key, op.Epoch, op.Cur, op.Step)
			case state.OpReleaseKey:
				s += fmt.Sprintf(" return(%s e%d cur=%d)", op.Key, op.Epoch, op.Cur)
			case state.OpRelease:
				s += fmt.Sprintf(" release(section %d e%d keys=%d)", op.Section, op.Epoch, op.Keys)
			case state.OpPack:
				s += fmt.Sprintf(" pack(section %d e%d part %d)", op.Section, op.Epoch, op.Part)
			case state.OpFetch:
				s += fmt.Sprintf(" fetch(section %d e%d part %d)", op.Section, op.Epoch, op.Part)
			case state.OpSpill:
				s += fmt.Sprintf(" spill(section %d e%d part %d)", op.Section, op.Epoch, op.Part)
			case state.OpDecline:
				s += fmt.Sprintf(" decline(section %d e%d)", op.Section, op.Epoch)
			case state.OpAccept:
				s += fmt.Sprintf(" accept(section %d e%d keys=%d)", op.Section, op.Epoch, op.Keys)
			}
		}
		return s
	case *seqpb.ExecuteReply:
		if m.Refusal != nil && m.Refusal.Code != seqpb.RefusalCode_REFUSAL_NONE {
			return fmt.Sprintf("refused %s", m.Refusal.Code)
		}
		r, err := codec.DecodeReply(m.Outcome)
		if err != nil {
			return err.Error()
		}
		s := fmt.Sprintf("refusal=%d", r.Refusal)
		for i, o := range r.Results {
			if i == 8 {
				break
			}
			s += fmt.Sprintf(" (%d floor=%d bound=%d gap=%d..%d)", o.Refusal, o.Floor, o.Bound, o.GapFrom, o.GapTo)
		}
		return s
	case *raft.AppendEntriesRequest:
		return fmt.Sprintf("term=%d prev=%d entries=%d commit=%d", m.Term, m.PrevLogEntry, len(m.Entries), m.LeaderCommitIndex)
	case nil:
		return ""
	}
	text, _ := json.Marshal(body)
	return fmt.Sprintf("%.*s", briefMax, text)
}
