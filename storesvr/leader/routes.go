package leader

import (
	"context"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// routesKnown holds the versions of the routing data that a subscriber already has: the Set map and
// this Set's section owners. Zero means none.
type routesKnown struct{ mapVersion, set uint64 }

// routesSince returns the update that brings a subscriber's routes up to date, and the resulting
// versions. The update is nil if nothing has changed. A changed Set map is sent in full.
func routesSince(m *state.Meta, known routesKnown) (*seqpb.RouteTable, routesKnown) {
	p := &m.Published
	now := routesKnown{mapVersion: p.Map.Version, set: m.RouteVersion}
	// Send section owners to clients only while this Set is part of the cluster's Set map.
	// Resetting the version makes them receive all owners once the Set is added.
	listed := p.Map.Has(m.Genesis.Set)
	if !listed {
		now.set = 0
	}
	if m.Genesis.Sections == 0 || now.mapVersion == 0 || (known.mapVersion >= now.mapVersion && known.set >= now.set) {
		return nil, known
	}
	g := &m.Genesis
	d := router.Delta{Cluster: g.Cluster, ClusterID: g.ClusterID, MapVersion: now.mapVersion}
	withMap := known.mapVersion < now.mapVersion
	if listed {
		set := setRoutes(m, known.set)
		if withMap {
			set.Ranges = p.Map.Owned(g.Set)
		}
		d.Sets = append(d.Sets, set)
	}
	if withMap {
		d.Spaces = m.Spaces()
		for _, info := range p.Sets {
			if info.Name != g.Set {
				d.Sets = append(d.Sets, router.SetDelta{Name: info.Name, Ranges: p.Map.Owned(info.Name), Stores: info.Stores})
			}
		}
	}
	return d.Message(), now
}

func setRoutes(m *state.Meta, known uint64) router.SetDelta {
	set := router.SetDelta{
		Name: m.Genesis.Set, Version: m.RouteVersion, Since: known, SectionCount: m.Genesis.Sections,
		Nodes: routeNodes(m), Stores: m.StoreAddresses(),
		Restores: router.Restores{TimesMS: m.Recovery.Restores, Floor: uint64(m.Recovery.Floor)},
	}
	for i := range m.Sections {
		if s := &m.Sections[i]; known == 0 || s.Changed > known {
			set.Changes = append(set.Changes, router.Change{Section: terms.Section(i), Owner: s.Owner, Epoch: s.Epoch})
		}
	}
	return set
}

func routeNodes(m *state.Meta) []router.Node {
	nodes := make([]router.Node, 0, len(m.Sessions))
	for _, s := range m.Sessions {
		nodes = append(nodes, router.Node{Session: s.ID, ID: s.Node, Addr: s.Addr, RedisAddr: s.RedisAddr, HTTPAddr: s.HTTPAddr})
	}
	router.SortNodes(nodes)
	return nodes
}

// Routes serves clients' route requests from a StoreSvr's state: the Set map and the section owners
// of its own Set. It implements the Seq service, but rejects all requests for numbers.
type Routes struct{ l *Leader }

var _ seqpb.Seq = (*Routes)(nil)

// Routes returns the RPC service that tells clients which AllocSvr owns each section.
func (l *Leader) Routes() *Routes { return &Routes{l} }

func (s *Routes) check(q *seqpb.RoutesRequest) error {
	if q.Cluster != "" && q.Cluster != s.l.cfg.Cluster {
		return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "this node belongs to cluster %q, not %q", s.l.cfg.Cluster, q.Cluster)
	}
	if q.Set != "" && q.Set != s.l.cfg.Set {
		return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "this node belongs to set %q, not %q: ask the stores of that set", s.l.cfg.Set, q.Set)
	}
	return nil
}

func (s *Routes) since(known routesKnown) (*seqpb.RouteTable, routesKnown, error) {
	var t *seqpb.RouteTable
	err := s.l.group.Read(func(st *state.State) { t, known = routesSince(&st.Meta, known) })
	return t, known, err
}

// GetRoutes returns the whole route table. It fails until the Set is bootstrapped.
func (s *Routes) GetRoutes(_ context.Context, q *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	if err := s.check(q); err != nil {
		return nil, err
	}
	t, _, err := s.since(routesKnown{})
	if err == nil && t == nil {
		err = status.Refusef(seqpb.Code_CODE_NOT_READY, "set %q is not bootstrapped yet, or has not heard of the set map", s.l.cfg.Set)
	}
	if err == nil {
		t.Provisional = s.Provisional()
	}
	return t, err
}

// Provisional reports whether this store's Set is closed and knows no other. Such a cluster may have been formed by
// stores without their volumes, so a client that starts from a store must not bind to it.
func (s *Routes) Provisional() (provisional bool) {
	err := s.l.group.Read(func(st *state.State) { provisional = st.Meta.Closed != "" && len(st.Meta.Published.Sets) <= 1 })
	return provisional || err != nil
}

// WatchRoutes sends the whole route table and then each change, until the caller disconnects or the
// node stops.
func (s *Routes) WatchRoutes(q *seqpb.RoutesRequest, stream seqpb.Seq_WatchRoutesServer) error {
	if err := s.check(q); err != nil {
		return err
	}
	if !s.l.streams.Enter() {
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "%v", raftnode.ErrStopping)
	}
	defer s.l.streams.Leave()
	// While no AllocSvr runs, all clients come here. They must leave room for the sessions of new AllocSvrs.
	if len(s.l.streamsN) >= streamsMax/2 || !notify.Take(s.l.streamsN) {
		return status.Refusef(seqpb.Code_CODE_BUSY, "%d streams are open, which is the limit", streamsMax/2)
	}
	defer func() { <-s.l.streamsN }()
	known := routesKnown{}
	for {
		changed := s.l.changed.Wait()
		t, now, err := s.since(known)
		if err != nil {
			return err
		}
		if t != nil {
			if err := stream.Send(t); err != nil {
				return err
			}
			known = now
		}
		select {
		case <-changed:
		case <-stream.Context().Done():
			return stream.Context().Err()
		case <-s.l.ctx.Done():
			return status.Refusef(seqpb.Code_CODE_NOT_READY, "%v", raftnode.ErrStopping)
		}
	}
}

func (s *Routes) noNumbers() error {
	return status.Refusef(seqpb.Code_CODE_NOT_READY, "this is a StoreSvr of set %q: it serves no numbers, ask an AllocSvr (GetRoutes says where they are)", s.l.cfg.Set)
}

// Alloc always fails, because a StoreSvr does not serve numbers.
func (s *Routes) Alloc(context.Context, *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	return nil, s.noNumbers()
}

// Current is an RPC that only AllocSvrs serve. On a StoreSvr it always fails.
func (s *Routes) Current(context.Context, *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	return nil, s.noNumbers()
}

// Advance always fails, because a StoreSvr does not serve numbers.
func (s *Routes) Advance(context.Context, *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error) {
	return nil, s.noNumbers()
}

// Gaps always fails, because a StoreSvr does not serve numbers.
func (s *Routes) Gaps(context.Context, *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	return nil, s.noNumbers()
}

// WatchKeys always fails, because a StoreSvr does not serve numbers.
func (s *Routes) WatchKeys(*seqpb.WatchKeysRequest, seqpb.Seq_WatchKeysServer) error {
	return s.noNumbers()
}
