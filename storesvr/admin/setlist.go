package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// setAskTimeout limits a status request to another Set.
const setAskTimeout = time.Second

// SetList lists all Sets with their health, which it queries with a short timeout.
func (svc *Service) SetList(ctx context.Context, _ *seqpb.SetListRequest) (rep *seqpb.SetListReply, err error) {
	rep = &seqpb.SetListReply{}
	defer svc.refused(&rep.Refusal, &err)
	var p sets.Published
	var moves []sets.Move
	var spaces []terms.Space
	if err := svc.readDirectory(func(st *state.State) {
		p, moves, spaces = st.Meta.Published, st.Meta.Directory.Running(), st.Meta.Spaces()
	}); err != nil {
		return rep, err
	}
	rep.MapVersion, rep.Unassigned = p.Map.Version, sets.Texts(p.Map.Owned(sets.Unassigned), spaces)
	rep.Sets = notify.Parallel(p.Sets, func(info sets.SetInfo) *seqpb.SetSummary {
		ranges := sets.Texts(sets.Live(p.Map.Owned(info.Name), spaces), spaces)
		s := &seqpb.SetSummary{Name: info.Name, Directory: info.Name == p.Home, Ranges: ranges, Stores: info.Stores}
		for _, m := range moves {
			if m.From == info.Name || m.To == info.Name {
				s.Moves = append(s.Moves, uint64(m.ID))
			}
		}
		svc.fillHealth(ctx, info, s)
		return s
	})
	return rep, nil
}

func (svc *Service) fillHealth(ctx context.Context, info sets.SetInfo, s *seqpb.SetSummary) {
	ctx, cancel := context.WithTimeout(ctx, setAskTimeout)
	defer cancel()
	rep := svc.statusOf(ctx, info)
	if rep == nil {
		s.Health = "unreachable"
		return
	}
	var own *seqpb.SetStatus
	for _, set := range rep.Sets {
		if set.Name == s.Name {
			own = set
		}
	}
	health.FillSummary(s, own)
}

// statusOf queries all stores of a Set concurrently and returns the most complete reply, or nil if none answers.
func (svc *Service) statusOf(ctx context.Context, s sets.SetInfo) *seqpb.StatusReply {
	if s.Name == svc.cfg.Set {
		rep, _ := svc.Status(ctx, &seqpb.StatusRequest{})
		return rep
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Wait for all replies, so that no goroutine outlives this call. Prefer the leader's reply,
	// which is the only one that lists leases.
	replies := notify.Parallel(s.Stores, func(addr string) *seqpb.StatusReply {
		rep, err := svc.cfg.ask(ctx, addr, &seqpb.StatusRequest{})
		if err != nil {
			return nil
		}
		if isFromLeader(rep) {
			cancel() // A silent store would only delay the result.
		}
		return rep
	})
	if i := slices.IndexFunc(replies, isFromLeader); i >= 0 {
		return replies[i]
	}
	return cmp.Or(replies...)
}

// isFromLeader reports whether a status is the leader's own. Other stores do not have the leader's report.
func isFromLeader(rep *seqpb.StatusReply) bool {
	return len(rep.GetSets()) > 0 && slices.ContainsFunc(rep.Sets[0].Stores, func(s *seqpb.StoreStatus) bool { return s.Role == "leader" && s.Report != nil })
}
