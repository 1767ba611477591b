package allocsvr

import (
	"context"
	"time"
)

// A stopping node waits for its watches to move for handoverBase, and handoverPerKey more for each key. A
// client that does not respond thus delays the stop only in proportion to what the node holds.
const (
	handoverBase   = time.Second
	handoverPerKey = 100 * time.Microsecond
)

// handOverWatches goes on serving until the clients have moved their watches to other nodes. It leaves most
// of the stop's time to the release of the sections.
func (s *Server) handOverWatches(ctx context.Context) {
	nodes := 0
	for _, set := range s.hub.Load().Sets {
		nodes += len(set.Nodes)
	}
	if nodes < 2 || s.Ready() != nil {
		return
	}
	// Other nodes may be stopping too, and should not hand their sections to this one meanwhile.
	s.stopBegun.Store(true)
	s.session.Report()
	stopTime := s.cfg.StopTimeout
	if by, ok := ctx.Deadline(); ok {
		stopTime = min(stopTime, time.Until(by))
	}
	keys := max(s.watchLimits.Keys.Total(), s.watchLimits.Forwarded.Total())
	s.watchHandover.Run(ctx, min(handoverBase+time.Duration(keys)*handoverPerKey, stopTime/5*2))
}
