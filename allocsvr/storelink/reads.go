package storelink

import (
	"context"
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Lookup returns the keys' values from the stores, whether each key exists (see terms.PresenceAt), and the
// indexes of the keys that this Set cannot currently read. It fails immediately if there is no leader.
//
// With anyNode, this node need not own the keys. A key then counts as unreadable while an AllocSvr holds
// reserved numbers for it, because only that AllocSvr knows its current value.
func (s *Session) Lookup(ctx context.Context, keys []terms.Key, anyNode bool) (vals []terms.Seq, presence []uint32, away []int, err error) {
	results, err := s.queueRead(ctx, ReadKind{AnyNode: anyNode}, keys)
	if err != nil {
		return nil, nil, nil, err
	}
	vals, presence, away = SplitReads(results)
	return vals, presence, away, nil
}

// LookupWithGaps is like Lookup, but also returns each key's gaps, from the same state as its value.
func (s *Session) LookupWithGaps(ctx context.Context, keys []terms.Key, anyNode bool) ([]ReadResult, error) {
	return s.queueRead(ctx, ReadKind{AnyNode: anyNode, WithGaps: true}, keys)
}

func (s *Session) queueRead(ctx context.Context, kind ReadKind, keys []terms.Key) ([]ReadResult, error) {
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
	l, _ := s.linkNow()
	if l == nil {
		return nil, ErrNoLeader
	}
	req := &seqpb.ReadRequest{ClusterId: l.id.ClusterID, Founding: l.id.BootstrapID, AnyNode: kind.AnyNode, WithGaps: kind.WithGaps, Keys: make([]*seqpb.KeyRef, len(keys))}
	for i, k := range keys {
		req.Keys[i] = status.KeyRef(k)
	}
	ctx, done := l.call(ctx)
	defer done()
	rep, err := l.conn.Read(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("store %s: read: %w", l.addr, err)
	}
	return rep, s.checkRefusal(l, rep.Refusal)
}

// ErrElsewhere means that the key belongs to another Set or is migrating to one.
var ErrElsewhere = errors.New("the key's range belongs to another set, or is migrating to one")

// ReadGaps returns the recorded gaps and the bounds of the keys. It does not wait for a leader.
func (s *Session) ReadGaps(ctx context.Context, keys ...terms.Key) (*seqpb.ReadGapsReply, error) {
	l, _ := s.linkNow()
	if l == nil {
		return nil, ErrNoLeader
	}
	ctx, done := l.call(ctx)
	defer done()
	req := &seqpb.ReadGapsRequest{Keys: make([]*seqpb.KeyRef, len(keys))}
	for i, k := range keys {
		req.Keys[i] = status.KeyRef(k)
	}
	rep, err := l.conn.ReadGaps(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("store %s: read gaps: %w", l.addr, err)
	}
	if err := s.checkRefusal(l, rep.Refusal); err != nil {
		return nil, err
	}
	if rep.Elsewhere {
		return nil, ErrElsewhere
	}
	return rep, nil
}
