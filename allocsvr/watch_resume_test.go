package allocsvr

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// positionStream is an editable stream without edits, which ends at its first position.
type positionStream struct {
	ctx      context.Context
	end      func()
	position *seqpb.WatchPosition
}

func (s *positionStream) Context() context.Context { return s.ctx }

func (s *positionStream) Recv() (*seqpb.WatchKeysRequest, error) {
	<-s.ctx.Done()
	return nil, s.ctx.Err()
}

func (s *positionStream) Send(m *seqpb.KeyValues) error {
	if m.Position != nil {
		s.position = m.Position
		s.end()
	}
	return nil
}

func (n *node) watchHistory(t *testing.T) uint64 {
	t.Helper()
	ctx, end := context.WithTimeout(t.Context(), 2*terms.SwitchOverlap)
	defer end()
	s := &positionStream{ctx: ctx, end: end}
	err := n.WatchKeys(&seqpb.WatchKeysRequest{Space: "uid", Uids: []uint64{1}, Editable: true, Resumable: true}, s)
	if s.position == nil {
		t.Fatalf("the stream ended without a position: %v", err)
	}
	return s.position.History
}

func TestNodesShareAHistoryUntilCountersChangeOutsideTheFeed(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"a migration": func(r *rig) {
			p := r.store.Freeze(migratingRange)
			settle()
			p.Seal()
			p.Commit(false)
			r.store.Back(migratingRange, false)
		},
		"a switch": func(r *rig) {
			r.setExact(false)
			r.setExact(true)
		},
		"a restore": func(r *rig) {
			r.store.Apply(state.Close{Reason: "restored"})
			r.store.Apply(state.Reopen{Margin: 100, Restores: &[]int64{time.Now().UnixMilli()}})
		},
	} {
		inFeedRig(t, func(r *rig, owner, other *node, _ *feedReads) {
			before := owner.watchHistory(r.t)
			if other.watchHistory(r.t) != before {
				t.Error("two nodes have different histories")
			}
			change(r)
			time.Sleep(10 * time.Second)
			if other.watchHistory(r.t) == before {
				t.Errorf("the history has outlasted %s", name)
			}
		})
	}
}
