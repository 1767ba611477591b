package allocsvr

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/notify"
)

const releasedPoll = 50 * time.Millisecond

// lastEpochs returns the epoch in which this session last had each section, 0 for never.
// It returns nil while the session still has a section.
func (v *serving) lastEpochs() (epochs []uint64) {
	all := v.All()
	for i := range all {
		state, epoch := all[i].State()
		if state != sections.Absent {
			return nil
		}
		epochs = append(epochs, uint64(epoch))
	}
	return epochs
}

// releasedWithoutLeader is closed once the node has released everything and its lease has
// run out, as when the stores stopped first. Waiting for a leader would gain nothing.
func (s *Server) releasedWithoutLeader(ctx context.Context) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		for notify.Pause(ctx, releasedPoll) {
			if sv := s.serving.Load(); sv != nil && sv.Told() && !sv.Lost() && !s.session.Alive() && sv.lastEpochs() != nil {
				close(done)
				return
			}
		}
	}()
	return done
}
