package allocsvr

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/notify"
)

const releasedPoll = 50 * time.Millisecond

// lastEpochs returns the ownership epoch at which this session last held each section, or 0 for a
// section it never held. The result is nil if the session still owns any section.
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

// releasedWithoutLeader returns a channel that is closed once the node has no section, no lease and
// no leader. Stop uses it to finish even if the stores have already shut down.
func (s *Server) releasedWithoutLeader(ctx context.Context) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		for notify.Pause(ctx, releasedPoll) {
			sv := s.serving.Load()
			if sv == nil || !sv.Told() || sv.Lost() {
				continue
			}
			// A new session has no lease either, until its first heartbeat is acknowledged. It must
			// wait for the leader, which would otherwise assign sections to a node that has exited.
			leaderless := !s.session.Alive() && s.session.Leader() == ""
			if leaderless && sv.lastEpochs() != nil {
				close(done)
				return
			}
		}
	}()
	return done
}
