package leader

import (
	"context"
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// sendLoop sends pending updates to the AllocSvr in order of priority: heartbeat acknowledgments,
// the cluster version, section assignments, the user list, routes, and finally lists of keys to
// release.
func (st *stream) sendLoop(ctx context.Context, s seqpb.Store_SessionServer) error {
	t := st.term
	var sent *seqpb.Directive
	var known routesKnown
	var users uint64
	var held []*seqpb.KeyRef
	for {
		changed, told := t.l.changed.Wait(), t.directivesChanged.Wait()
		for {
			m, over := st.next()
			if m == nil && !over {
				m = st.versionNews()
			}
			if m == nil && !over {
				m = st.nextUpdate(&sent, &known, &users)
			}
			if m != nil {
				if err := s.Send(m); err != nil {
					return err
				}
			}
			if over {
				return nil
			}
			if m == nil {
				break
			}
		}
		if held != nil {
			if err := s.Send(&seqpb.SessionDown{Held: held}); err != nil {
				return err
			}
			held = nil
		}
		select {
		case held = <-st.held:
		case <-st.poked:
		case <-changed:
		case <-told:
		case <-ctx.Done():
			if t.ctx.Err() != nil {
				return s.Send(&seqpb.SessionDown{Refusal: t.l.Refusal()})
			}
			return ctx.Err()
		case <-t.ctx.Done():
			return s.Send(&seqpb.SessionDown{Refusal: t.l.Refusal()})
		}
	}
}

func (st *stream) next() (m *seqpb.SessionDown, over bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	switch {
	case st.over:
		return st.last, true
	case st.ack > st.acked:
		st.acked = st.ack
		return &seqpb.SessionDown{Ack: &seqpb.HeartbeatAck{Number: st.ack}}, false
	}
	return nil, false
}

// nextUpdate returns the first update that the AllocSvr has not been sent yet: its section
// assignments, the user list or the routes. It returns nil if none has changed.
func (st *stream) nextUpdate(sent **seqpb.Directive, known *routesKnown, users *uint64) *seqpb.SessionDown {
	t := st.term
	t.mu.Lock()
	defer t.mu.Unlock()
	var m *seqpb.SessionDown
	err := t.l.group.Read(func(s *state.State) {
		if d := t.directive(st, &s.Meta); *sent == nil || !sameDirective(d, *sent) {
			t.directives++
			d.Version = t.directives
			*sent = d
			m = &seqpb.SessionDown{Directive: d}
			return
		}
		if u := &s.Meta.Users; u.Version > *users {
			*users = u.Version
			m = &seqpb.SessionDown{Users: s.Meta.EncodedUsers()}
			return
		}
		if t, now := routesSince(&s.Meta, *known); t != nil {
			*known = now
			m = &seqpb.SessionDown{Routes: t}
		}
	})
	if err != nil {
		return nil
	}
	return m
}

// directive builds the message that tells an AllocSvr which sections it owns and which it must give
// up.
func (t *term) directive(st *stream, m *state.Meta) *seqpb.Directive {
	d := &seqpb.Directive{}
	if m.Closed != "" {
		d.Closed = closedText(m.Closed)
	}
	for i := range m.Sections {
		s := &m.Sections[i]
		if s.Owner != st.session {
			continue
		}
		d.Section = append(d.Section, uint32(i))
		d.Epoch = append(d.Epoch, uint64(s.Epoch))
		if len(s.Unclean) > 0 {
			d.Lost = append(d.Lost, uint32(i))
		}
		if s.Packed {
			d.Parcels = append(d.Parcels, status.Parcel(terms.Section(i), m.Parcels[terms.Section(i)]))
		}
		if mv, ok := t.moves[terms.Section(i)]; ok && mv.from == s.Owner && mv.epoch == s.Epoch {
			d.Revoke = append(d.Revoke, uint32(i))
			t.addNextOwner(d, m, mv)
		}
	}
	addFrozen(d, m)
	return d
}

// addFrozen adds to d the key ranges in which a migration has paused allocation. Every AllocSvr
// gets the full list, even if it holds no keys in those ranges.
func addFrozen(d *seqpb.Directive, m *state.Meta) {
	for _, id := range slices.Sorted(maps.Keys(m.Out)) {
		o := m.Out[id]
		if o.Phase != state.OutFrozen && o.Phase != state.OutSealed {
			continue
		}
		d.Frozen = append(d.Frozen, &seqpb.FrozenRange{
			Move: uint64(o.Move), Part: uint32(o.Part),
			Range: o.Range.Message(),
		})
	}
}

// addNextOwner adds a section's planned next owner to the message, so that the current owner can
// send it the in-memory state. The plan can still change until the section is released.
func (t *term) addNextOwner(d *seqpb.Directive, m *state.Meta, mv move) {
	to := m.Sessions[mv.to]
	if to == nil || t.streams[mv.to] == nil {
		d.NextSession, d.NextEpoch, d.NextPermit = append(d.NextSession, 0), append(d.NextEpoch, 0), append(d.NextPermit, nil)
		return
	}
	d.NextSession, d.NextEpoch = append(d.NextSession, uint64(mv.to)), append(d.NextEpoch, uint64(mv.epoch+1))
	d.NextPermit = append(d.NextPermit, []byte(mv.permit))
	if !slices.ContainsFunc(d.Next, func(n *seqpb.NextOwner) bool { return n.Session == uint64(mv.to) }) {
		d.Next = append(d.Next, &seqpb.NextOwner{Session: uint64(mv.to), Addr: to.Addr})
	}
}

// permitOf returns the credential that a section's current owner presents to the next owner. It is
// empty if no next owner is chosen or the Set has no signing secret.
func permitOf(m *state.Meta, mv *move) string {
	to := m.Sessions[mv.to]
	if to == nil {
		return ""
	}
	return string(state.Permit(m.Genesis.Pass(mv.to, to.Node), mv.from, mv.section, mv.epoch+1))
}

func sameDirective(a, b *seqpb.Directive) bool {
	return a.Closed == b.Closed && slices.Equal(a.Section, b.Section) && slices.Equal(a.Epoch, b.Epoch) && slices.Equal(a.Revoke, b.Revoke) &&
		slices.Equal(a.NextSession, b.NextSession) && slices.Equal(a.NextEpoch, b.NextEpoch) &&
		slices.EqualFunc(a.Frozen, b.Frozen, func(x, y *seqpb.FrozenRange) bool { return x.Move == y.Move && x.Part == y.Part }) &&
		slices.EqualFunc(a.Next, b.Next, func(x, y *seqpb.NextOwner) bool { return x.Session == y.Session && x.Addr == y.Addr })
}
