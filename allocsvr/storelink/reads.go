package storelink

import (
	"context"
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Lookup returns what the stores know about each key. It fails immediately if there is no leader.
func (s *Session) Lookup(ctx context.Context, kind ReadKind, keys []terms.Key) ([]ReadResult, error) {
	if l, _ := s.linkNow(); l == nil {
		return nil, ErrNoLeader
	}
	return s.reads.Read(ctx, kind, keys)
}

// ReachLeader succeeds if the leader answers and has a quorum. It reads no key, and bypasses the queue of
// reads, whose length says nothing about this node's contact with the leader.
func (s *Session) ReachLeader(ctx context.Context) error {
	_, err := s.sendRead(ctx, ReadKind{}, nil)
	return err
}

// sendRead implements SendRead.
func (s *Session) sendRead(ctx context.Context, kind ReadKind, keys []terms.Key) (*seqpb.ReadReply, error) {
	return s.read(ctx, &seqpb.ReadRequest{AnyNode: kind.AnyNode, WithGaps: kind.WithGaps, Keys: status.KeyRefs(keys)})
}

// ReadGranted reads a page of the counters that this node may load after a takeover. The read is
// linearizable.
func (s *Session) ReadGranted(ctx context.Context, scan *seqpb.GrantedScan) (*seqpb.GrantedPage, error) {
	rep, err := s.read(ctx, &seqpb.ReadRequest{Granted: scan})
	return rep.GetGranted(), err
}

// ReadFeed returns the committed changes of exact spaces after a position, and waits a while if there
// are none.
func (s *Session) ReadFeed(ctx context.Context, after uint64) (*seqpb.FeedPage, error) {
	rep, err := askLeader(ctx, s, func(ctx context.Context, l *link) (*seqpb.ReadReply, error) {
		feed := &seqpb.FeedRequest{After: after, WaitMs: uint32(min(l.timeout/2, changefeed.WaitMax).Milliseconds())}
		return l.conn.Read(ctx, &seqpb.ReadRequest{ClusterId: l.id.ClusterID, Founding: l.id.BootstrapID, Feed: feed})
	})
	if rep.GetCallersWaiting() { // A node that has only watchers learns of the others' callers here.
		s.throttle.NoteCallers()
	}
	if err == nil && rep.Feed == nil {
		err = errors.New("the leader's reply has no page of the change feed")
	}
	return rep.GetFeed(), err
}

// ErrElsewhere means that the key belongs to another Set or is migrating to one.
var ErrElsewhere = errors.New("the key's range belongs to another set, or is migrating to one")

// ReadGaps returns the recorded gaps and the bounds of the keys. It does not wait for a leader.
func (s *Session) ReadGaps(ctx context.Context, keys ...terms.Key) (*seqpb.ReadGapsReply, error) {
	rep, err := askLeader(ctx, s, func(ctx context.Context, l *link) (*seqpb.ReadGapsReply, error) {
		return l.conn.ReadGaps(ctx, &seqpb.ReadGapsRequest{Keys: status.KeyRefs(keys)})
	})
	if err == nil && rep.Elsewhere {
		return nil, ErrElsewhere
	}
	return rep, err
}

func (s *Session) read(ctx context.Context, req *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	return askLeader(ctx, s, func(ctx context.Context, l *link) (*seqpb.ReadReply, error) {
		req.ClusterId, req.Founding = l.id.ClusterID, l.id.BootstrapID
		return l.conn.Read(ctx, req)
	})
}

// askLeader makes one call to the current leader, and turns a refusal into an error.
func askLeader[R interface{ GetRefusal() *seqpb.Refusal }](ctx context.Context, s *Session, call func(context.Context, *link) (R, error)) (none R, _ error) {
	l, _ := s.linkNow()
	if l == nil {
		return none, ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	rep, err := call(ctx, l)
	if err != nil {
		return none, fmt.Errorf("store %s: read: %w", l.addr, err)
	}
	return rep, s.checkRefusal(l, rep.GetRefusal())
}
