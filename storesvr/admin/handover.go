package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// HandOverIfUnreached transfers leadership when AllocSvrs can reach a follower but not this leader.
// Raft does not notice such a fault, because it uses a different port than AllocSvrs do. The
// transfer normally happens before the leases expire.
func (svc *Service) HandOverIfUnreached(ctx context.Context, log *zap.Logger) {
	previous := ""
	for {
		ttl := svc.cfg.LeaseTTL
		_ = svc.group.Read(func(st *state.State) { ttl = st.Meta.Lease })
		if !notify.Pause(ctx, ttl/10) {
			return
		}
		successor := ""
		if svc.leader.SinceContact() >= ttl/2 {
			successor = svc.reachedFollower(ctx, ttl/4)
		}
		// Transfer leadership only if two consecutive checks find the leader unreachable. The first
		// may have run while an AllocSvr was still connecting.
		if successor != "" && previous != "" {
			log.Warn("no AllocSvr reaches this leader: transferring leadership", zap.String("addr", svc.cfg.Self.RPCAddr), zap.String("to", successor))
			if err := svc.group.TransferTo(ctx, successor); err != nil && ctx.Err() == nil {
				log.Warn("the leadership transfer failed", zap.Error(err))
			}
			notify.Pause(ctx, ttl)
			successor = ""
		}
		previous = successor
	}
}

// reachedFollower returns the ID of a voting follower that has heard from an AllocSvr more recently
// than this leader has, or "" if there is none.
func (svc *Service) reachedFollower(ctx context.Context, timeout time.Duration) string {
	for _, member := range svc.group.Members() {
		if member.ID == svc.cfg.Self.ID || !member.Voter || member.Silent > 0 {
			continue
		}
		var addr string
		_ = svc.group.Read(func(st *state.State) { addr = st.Meta.Stores[member.ID].RPCAddr })
		bounded, cancel := context.WithTimeout(ctx, timeout+callRoundTrips*svc.group.Speeds().RoundTrip)
		s, err := svc.cfg.ownStatus(bounded, addr, member.ID)
		cancel()
		// The follower reports when it last redirected an AllocSvr to this leader. That suggests a
		// fault only if the leader had already heard from no AllocSvr for some time.
		ago := time.Duration(s.GetReport().GetRedirectedMsAgo()) * time.Millisecond
		if err == nil && ago > 0 && ago < min(svc.leader.SinceContact()*3/4, redirectIsRecent) {
			return member.ID
		}
	}
	return ""
}

// redirectIsRecent is how long a follower's redirect counts as proof that AllocSvrs can reach that
// follower. It must exceed the AllocSvr's connection timeout.
const redirectIsRecent = 3 * time.Second

// outpacedPoll is how often a leader compares its disk with its followers'.
const outpacedPoll = time.Second

// HandOverIfOutpaced transfers leadership when the followers have been much faster than this leader's
// disk for some seconds, because every commit waits for that disk. A disk that hangs cannot take part
// in a transfer; package guard handles that case.
func (svc *Service) HandOverIfOutpaced(ctx context.Context, log *zap.Logger) {
	for notify.Pause(ctx, outpacedPoll) {
		speeds := svc.group.Speeds()
		if !speeds.Outpaced {
			continue
		}
		log.Warn("this leader's disk is much slower than its followers': transferring leadership", zap.Duration("write", speeds.Disk.Typical))
		if err := svc.group.Transfer(ctx); err != nil && ctx.Err() == nil {
			log.Warn("the leadership transfer failed", zap.Error(err))
			notify.Pause(ctx, time.Minute) // Raft refuses proposals during an attempt
		}
	}
}

// MoveLeader makes a store the leader. Any other leader only transfers leadership, and the caller must
// repeat the request on the new one.
func (svc *Service) MoveLeader(ctx context.Context, q *seqpb.MoveLeaderRequest) (rep *seqpb.MoveLeaderReply, err error) {
	id := q.Store
	rep = &seqpb.MoveLeaderReply{}
	defer svc.audit(ctx, "move leader", id, &rep.Refusal, &err)
	if rep.Refusal = svc.leader.Linearizable(ctx); rep.Refusal != nil {
		return rep, nil
	}
	if id == svc.cfg.Self.ID {
		return rep, nil
	}
	all := svc.group.Members()
	i := slices.IndexFunc(all, func(m raftnode.Member) bool { return m.ID == id })
	switch {
	case i < 0:
		return rep, status.Invalidf("there is no store %q: members are %s", id, strings.Join(memberTexts(all), ", "))
	case !all[i].Voter || !svc.isResponsive(ctx, all[i]):
		return rep, status.Invalidf("store %q cannot lead, because it is unreachable, is catching up or cannot write", id)
	}
	if err := svc.group.TransferTo(ctx, id); err != nil {
		return rep, fmt.Errorf("leadership transfer failed: %w", err)
	}
	rep.Refusal = status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "store %q has transferred leadership: ask the next leader", svc.cfg.Self.ID)
	return rep, nil
}
