package admin

import (
	"context"
	"errors"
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
	rep, err := svc.statusOf(ctx, info)
	if err != nil {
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

// statusOf queries all stores of a Set concurrently and returns the most complete reply.
func (svc *Service) statusOf(ctx context.Context, s sets.SetInfo) (*seqpb.StatusReply, error) {
	if s.Name == svc.cfg.Set {
		return svc.Status(ctx, &seqpb.StatusRequest{})
	}
	if len(s.Stores) == 0 {
		return nil, errNobodyToAsk
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		rep *seqpb.StatusReply
		err error
	}
	answers := make(chan answer, len(s.Stores))
	for _, addr := range s.Stores {
		go func() {
			rep, err := svc.cfg.ask(ctx, addr, &seqpb.StatusRequest{})
			answers <- answer{rep, err}
		}()
	}
	var out *seqpb.StatusReply
	var errs []error
	// Wait for all replies, so that no goroutine outlives this call. Prefer the leader's reply,
	// which is the only one that lists leases.
	for range s.Stores {
		a := <-answers
		switch {
		case a.err != nil:
			errs = append(errs, a.err)
		case isFromLeader(a.rep):
			out = a.rep
			cancel() // A silent store would only delay the result.
		case out == nil:
			out = a.rep
		}
	}
	if out == nil {
		return nil, errors.Join(errs...)
	}
	return out, nil
}

// isFromLeader reports whether a status is the leader's own. Other stores do not have the leader's report.
func isFromLeader(rep *seqpb.StatusReply) bool {
	return len(rep.Sets) > 0 && slices.ContainsFunc(rep.Sets[0].Stores, func(s *seqpb.StoreStatus) bool { return s.Role == "leader" && s.Report != nil })
}
