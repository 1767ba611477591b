package node

import (
	"cmp"
	"context"
	"slices"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// followRecoveries gives a separate store the two rules that a combined node has for a Set that was recovered on another
// store. With data from before the recovery, the store stops, because such stores could elect a leader of their own.
// Without data, it joins.
func (s *Store) followRecoveries(cfg *StoreConfig) {
	peers := &admission{cfg: cfg, dialer: dialerOf(cfg.Certs)}
	for _, p := range cfg.Peers {
		if p.ID != cfg.ID {
			peers.contacts = append(peers.contacts, p.RPCAddr)
		}
	}
	s.Supervise(func(ctx context.Context) error {
		for {
			own := s.Standing()
			for i, reply := range peers.survey(ctx, "") {
				if err := s.StopIfSuperseded(reply); err != nil {
					return err
				}
				if !lacksVote(cfg, own.BootstrapID, reply) {
					continue
				}
				if err := peers.askToJoin(ctx, peers.contacts[i]); err != nil && ctx.Err() == nil {
					cfg.Logger.Warn("could not join the Set; retrying", zap.Error(err))
				}
			}
			if !notify.Pause(ctx, surveyEvery) {
				return nil
			}
		}
	})
}

// lacksVote reports whether the reply is from the leader of a recovered Set that the store has yet to join. A store
// that has data and is not listed was removed, and must not add itself again.
func lacksVote(cfg *StoreConfig, own string, leader *seqpb.FoundingReply) bool {
	if leader.GetMembers() == nil || leader.Set != cfg.Set || !status.Recovered(leader.Founding) || cmp.Or(own, leader.Founding) != leader.Founding {
		return false
	}
	members := leader.Members.List
	i := slices.IndexFunc(members, func(m *seqpb.Member) bool { return m.Id == cfg.ID })
	if i < 0 {
		return own == ""
	}
	return !members[i].Voter && members[i].RaftAddr == cfg.RaftAddr
}

func (a *admission) askToJoin(ctx context.Context, leader string) error {
	conn, err := a.dialer.Admin(leader)
	if err != nil {
		return err
	}
	defer conn.Close()
	return join(ctx, a.cfg, conn.AddStore)
}
