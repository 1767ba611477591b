package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Drain moves every section off an AllocSvr and streams the progress.
func (svc *Service) Drain(q *seqpb.DrainRequest, s seqpb.Admin_DrainServer) error {
	ctx := s.Context()
	last, err := svc.drain(ctx, q.Node, s.Send)
	if r := svc.leader.RefusalOf(err); r != nil {
		last = &seqpb.DrainProgress{Node: q.Node, Refusal: r}
		err = s.Send(last)
	}
	svc.note(ctx, "drain", q.Node, fmt.Sprintf("%d sections moved, %d lost", last.GetMoved(), last.GetLost()), last.GetRefusal(), err)
	return err
}

// drain reports progress through the callback until the AllocSvr has no sections left. It returns
// the last progress message.
func (svc *Service) drain(ctx context.Context, node string, tell func(*seqpb.DrainProgress) error) (last *seqpb.DrainProgress, err error) {
	leading, err := svc.leading()
	if err != nil {
		return nil, err
	}
	w := svc.watchNode(node)
	if err := w.begin(ctx); err != nil {
		return nil, err
	}
	for {
		changed := svc.cfg.Changed.Wait()
		p, err := w.progress()
		if err != nil {
			return last, err
		}
		if last == nil || p.Remaining != last.Remaining || p.Done {
			if err := tell(p); err != nil {
				return last, err
			}
			last = p
		}
		if p.Done {
			return last, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return last, ctx.Err()
		case <-leading.Done():
			return last, raftnode.ErrNotLeader
		}
	}
}

type drainWatch struct {
	*Service
	node  string
	began time.Time
	// had lists the sections that the AllocSvr owned when the drain began, with their ownership
	// epochs.
	had map[terms.Section]terms.Epoch
	// sections that were taken from the AllocSvr before it had released them
	lost map[terms.Section]bool
	// repeated is set if the node was draining already, so that any packed section may be from it.
	repeated bool
}

func (svc *Service) watchNode(node string) *drainWatch {
	return &drainWatch{Service: svc, node: node, began: time.Now(), had: map[terms.Section]terms.Epoch{}, lost: map[terms.Section]bool{}}
}

func (w *drainWatch) note(m *state.Meta) {
	for i := range m.Sections {
		if o := m.Sessions[m.Sections[i].Owner]; o != nil && o.Node == w.node {
			w.had[terms.Section(i)] = m.Sections[i].Epoch
		}
	}
}

func (w *drainWatch) begin(ctx context.Context) error {
	var known, others, already bool
	if err := w.group.Read(func(st *state.State) {
		m := &st.Meta
		known, already = knowsNode(m, w.node), m.Draining[w.node]
		for id, s := range m.Sessions {
			others = others || s.Node != w.node && st.Eligible(id)
		}
		w.note(m)
	}); err != nil {
		return err
	}
	switch {
	case !known:
		return status.Invalidf(status.UnknownAlloc+" %q", w.node)
	case !others:
		return status.Invalidf("%q is the only allocsvr that may serve: start another one, or undrain one, first", w.node)
	case already:
		w.repeated = true
		return nil
	}
	_, err := w.leader.Decree(ctx, state.SetDraining{Node: w.node, Draining: true})
	return err
}

func (w *drainWatch) progress() (*seqpb.DrainProgress, error) {
	p := &seqpb.DrainProgress{Node: w.node, Ms: uint64(time.Since(w.began) / time.Millisecond)}
	draining := false
	err := w.group.Read(func(st *state.State) {
		m := &st.Meta
		draining = m.Draining[w.node]
		for i := range m.Sections {
			sec := &m.Sections[i]
			e, had := w.had[terms.Section(i)]
			// A section remains until its next owner serves it.
			o := m.Sessions[sec.Owner]
			loading := o != nil && sec.Packed && (had || w.repeated)
			if loading || o != nil && o.Node == w.node {
				p.Remaining++
			}
			if had {
				if !loading && (sec.Epoch != e || sec.Owner == 0) {
					p.Moved++
				}
				if st.LostEpochs[terms.Section(i)] == e {
					w.lost[terms.Section(i)] = true
				}
			}
		}
	})
	if err != nil {
		return nil, err
	}
	p.Lost = uint64(len(w.lost))
	p.Done = p.Remaining == 0
	if !p.Done && !draining {
		p.Refusal = status.Invalid("node %q was undrained meanwhile", w.node)
		p.Done = true
	}
	return p, nil
}

// Undrain lets a drained AllocSvr own sections again, or removes a lost one from the node list.
func (svc *Service) Undrain(ctx context.Context, q *seqpb.DrainRequest) (rep *seqpb.UndrainReply, err error) {
	rep = &seqpb.UndrainReply{}
	if q.Remove {
		defer svc.audit(ctx, "remove alloc", q.Node, &rep.Refusal, &err)
		_, err = svc.leader.Decree(ctx, state.RemoveLost{Node: q.Node})
		return rep, err
	}
	defer svc.audit(ctx, "undrain", q.Node, &rep.Refusal, &err)
	if _, err := svc.leading(); err != nil {
		return rep, err
	}
	var known bool
	if err := svc.group.Read(func(st *state.State) { known = knowsNode(&st.Meta, q.Node) || st.Meta.Draining[q.Node] }); err != nil {
		return rep, err
	}
	if !known {
		return rep, status.Invalidf(status.UnknownAlloc+" %q", q.Node)
	}
	_, err = svc.leader.Decree(ctx, state.SetDraining{Node: q.Node})
	return rep, err
}

func knowsNode(m *state.Meta, node string) bool {
	for _, s := range m.Sessions {
		if s.Node == node {
			return true
		}
	}
	return false
}

// Rebalance balances the sections immediately, even if the imbalance is small or a node was
// recently lost. A dry run only reports the plan.
func (svc *Service) Rebalance(ctx context.Context, q *seqpb.RebalanceRequest) (rep *seqpb.RebalanceReply, err error) {
	rep = &seqpb.RebalanceReply{}
	if q.DryRun {
		defer svc.refused(&rep.Refusal, &err)
	} else {
		defer svc.audit(ctx, "rebalance", svc.cfg.Set, &rep.Refusal, &err)
	}
	if q.ReleaseAll {
		if !access.LoginOf(ctx).IsNode() {
			return rep, status.Invalidf("only a stopping store may release all sections")
		}
		done, err := svc.leader.ReleaseAll()
		rep.Releasing = !done
		return rep, err
	}
	return rep, svc.leader.Rebalance(rep, q.DryRun)
}
