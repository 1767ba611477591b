package leader

import (
	"context"
	"errors"
	"slices"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	readKeysMax = 16 << 10
	// readAtOnce is how many keys are looked up per acquisition of the state's read lock. Each
	// lookup may read from disk, and the lock blocks applying entries and renewing leases.
	readAtOnce = 64
)

// Read returns the stored values of keys and, on request, their gaps. The read is linearizable.
func (l *Leader) Read(ctx context.Context, q *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	if len(q.Keys) > readKeysMax {
		return nil, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "%d keys, at most %d are allowed", len(q.Keys), readKeysMax)
	}
	if q.Feed != nil {
		return l.readFeed(ctx, q)
	}
	if r := l.Linearizable(ctx); r != nil {
		return &seqpb.ReadReply{Refusal: r}, nil
	}
	if r := l.checkCaller(q.ClusterId, q.Founding); r != nil {
		return &seqpb.ReadReply{Refusal: r}, nil
	}
	if q.Granted != nil {
		page, err := l.readGranted(q.Granted)
		return &seqpb.ReadReply{Granted: page}, err
	}
	rep := &seqpb.ReadReply{Value: make([]uint64, 0, len(q.Keys)), WithGaps: q.WithGaps, CallersWaiting: l.throttle.Busy()}
	// The lock is released between groups of keys, so later groups may see newer state. The read of
	// each key is still linearizable.
	for part := range slices.Chunk(q.Keys, readAtOnce) {
		var bad error
		err := l.group.Read(func(st *state.State) {
			for _, ref := range part {
				k, err := status.Key(ref)
				if err != nil {
					bad = err
					return
				}
				if !st.MaySpeak(k) || (q.AnyNode && reserved(st, k)) {
					rep.Elsewhere = append(rep.Elsewhere, uint32(len(rep.Value)))
					rep.Value = append(rep.Value, 0)
					continue
				}
				value, presence := st.Lookup(k)
				if q.WithGaps {
					for _, g := range st.Gaps(k) {
						rep.Gaps = append(rep.Gaps, &seqpb.Gap{Index: uint32(len(rep.Value)), From: uint64(g.From), To: uint64(g.To)})
					}
				}
				presence.Record(&rep.Presence, len(rep.Value), len(q.Keys))
				rep.Value = append(rep.Value, uint64(value))
			}
		})
		err = errors.Join(err, bad, ctx.Err())
		if err != nil {
			return nil, err
		}
	}
	return rep, nil
}

func reserved(st *state.State, k terms.Key) bool {
	rec, _ := st.Keys.Get(k)
	return st.Reserved(k, rec)
}

// ReadGaps returns the recorded gaps (skipped numbers) and the bounds of keys. The read is linearizable. It needs
// no cluster ID check, because the caller is already connected to this cluster's leader.
func (l *Leader) ReadGaps(ctx context.Context, q *seqpb.ReadGapsRequest) (*seqpb.ReadGapsReply, error) {
	if len(q.Keys) == 0 || len(q.Keys) > readKeysMax {
		return nil, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "%d keys: want 1 to %d", len(q.Keys), readKeysMax)
	}
	keys := make([]terms.Key, len(q.Keys))
	for i, ref := range q.Keys {
		var err error
		keys[i], err = status.Key(ref)
		if err != nil {
			return nil, err
		}
	}
	if r := l.Linearizable(ctx); r != nil {
		return &seqpb.ReadGapsReply{Refusal: r}, nil
	}
	rep := &seqpb.ReadGapsReply{}
	for from := 0; from < len(keys) && !rep.Elsewhere; from += readAtOnce {
		err := l.group.Read(func(st *state.State) {
			for i, k := range keys[from:min(from+readAtOnce, len(keys))] {
				if !st.MaySpeak(k) {
					rep.Elsewhere, rep.Gaps, rep.Bounds = true, nil, nil
					return
				}
				rep.Bounds = append(rep.Bounds, uint64(st.Bound(k)))
				for _, g := range st.Gaps(k) {
					rep.Gaps = append(rep.Gaps, &seqpb.Gap{Index: uint32(from + i), From: uint64(g.From), To: uint64(g.To), Cause: g.Cause.String()})
				}
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return rep, ctx.Err()
}
