package storelink

import (
	"context"
	"fmt"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// ReadGranted reads a page of the counters that this node may load after a takeover. The read is
// linearizable.
func (s *Session) ReadGranted(ctx context.Context, scan *seqpb.GrantedScan) (*seqpb.GrantedPage, error) {
	l, _ := s.linkNow()
	if l == nil {
		return nil, ErrNoLeader
	}
	ctx, done := l.call(ctx)
	defer done()
	rep, err := l.conn.Read(ctx, &seqpb.ReadRequest{ClusterId: l.id.ClusterID, Founding: l.id.BootstrapID, Granted: scan})
	if err != nil {
		return nil, fmt.Errorf("store %s: read: %w", l.addr, err)
	}
	return rep.Granted, s.checkRefusal(l, rep.Refusal)
}
