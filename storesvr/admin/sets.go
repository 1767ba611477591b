package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func (svc *Service) commit(ctx context.Context, c state.Command) error {
	if err := svc.requireDirectoryLeader(); err != nil {
		return err
	}
	_, err := svc.leader.Decree(ctx, c)
	return err
}

// SetCreate adds an already running Set to the Set map.
func (svc *Service) SetCreate(ctx context.Context, q *seqpb.SetCreateRequest) (rep *seqpb.SetChangeReply, err error) {
	rep = &seqpb.SetChangeReply{}
	defer svc.audit(ctx, "create set", q.Name, &rep.Refusal, &err)
	// Do the local checks first, because they need no network calls.
	var wrong error
	if err := svc.readDirectory(func(st *state.State) { wrong = st.Meta.Directory.Clone().CreateSet(q.Name, q.Stores) }); err != nil {
		return rep, err
	}
	for _, addr := range q.Stores {
		if wrong == nil {
			wrong = svc.checkStore(ctx, q.Name, addr)
		}
	}
	if wrong == nil {
		var leader *seqpb.PartStateReply
		if leader, wrong = svc.moves.CheckQuorum(ctx, q.Name, q.Stores); wrong == nil {
			wrong = status.CheckVersion("store "+leader.Store, leader.MaxVersion, svc.group.ClusterVersion())
		}
	}
	if wrong != nil {
		return rep, status.Invalidf("%v", wrong)
	}
	return rep, svc.changeMap(ctx, state.CreateSet{Name: q.Name, Stores: q.Stores}, rep)
}

// SetRetire removes a Set that owns no ranges from the Set map.
func (svc *Service) SetRetire(ctx context.Context, q *seqpb.SetRetireRequest) (rep *seqpb.SetChangeReply, err error) {
	rep = &seqpb.SetChangeReply{}
	defer svc.audit(ctx, "retire set", q.Name, &rep.Refusal, &err)
	return rep, svc.changeMap(ctx, state.RetireSet{Name: q.Name}, rep)
}

func (svc *Service) changeMap(ctx context.Context, c state.Command, rep *seqpb.SetChangeReply) error {
	if err := svc.commit(ctx, c); err != nil {
		return err
	}
	return svc.group.Read(func(st *state.State) { rep.MapVersion = st.Meta.Published.Map.Version })
}

// SpaceAdd adds a key space.
func (svc *Service) SpaceAdd(ctx context.Context, q *seqpb.SpaceAddRequest) (rep *seqpb.SpaceAddReply, err error) {
	rep = &seqpb.SpaceAddReply{}
	name := q.Space.GetName()
	defer svc.audit(ctx, "add space", name+":"+q.Space.GetKind(), &rep.Refusal, &err)
	if err := svc.requireDirectoryLeader(); err != nil {
		return rep, err
	}
	kind, err := terms.ParseKind(q.Space.GetKind())
	if err != nil {
		return rep, status.Invalidf("%v", err)
	}
	space := terms.Space{Name: name, Kind: kind, MaxUID: q.Space.GetMaxUid(), Exact: q.Space.GetExact()}
	space.Dropped = q.Space.GetDropped()
	rep.Space, err = svc.commitSpace(ctx, name, state.AddSpace{Space: space})
	return rep, err
}

// dropSpace drops a space, or only checks that nothing forbids it. A check that passes is not audited.
func (svc *Service) dropSpace(ctx context.Context, name string, checkOnly bool) (rep *seqpb.SpaceSetReply, err error) {
	rep = &seqpb.SpaceSetReply{}
	defer func() {
		if !checkOnly || err != nil {
			svc.audit(ctx, "drop space", name, &rep.Refusal, &err)
		}
	}()
	if err := svc.requireDirectoryLeader(); err != nil {
		return rep, err
	}
	// A Set of an older release would take the dropped space for a live one.
	if err := svc.moves.CheckOtherSets(ctx, state.MinVersion); err != nil {
		return rep, status.Invalidf("nothing was dropped: %v", err)
	}
	drop := state.DropSpace{Space: name}
	if !checkOnly {
		rep.Space, err = svc.commitSpace(ctx, name, drop)
		return rep, err
	}
	return rep, svc.examine(func(m *state.Meta) error {
		space, obstacle := drop.Check(m)
		if obstacle == nil {
			rep.Space = status.Spaces([]terms.Space{space})[0]
		}
		return obstacle
	})
}

// commitSpace commits a command that adds or changes a space, and returns the space. The change
// reaches the nodes as part of the Set map.
func (svc *Service) commitSpace(ctx context.Context, name string, c state.Command) (space *seqpb.Space, err error) {
	if err := svc.commit(ctx, c); err != nil {
		return nil, err
	}
	err = svc.group.Read(func(st *state.State) {
		for _, s := range status.Spaces(st.Meta.Spaces()) {
			if s.Name == name {
				space = s
			}
		}
	})
	return space, err
}

// checkStore verifies that the store at addr is bootstrapped and belongs to this cluster and the
// named Set.
func (svc *Service) checkStore(ctx context.Context, set, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, setAskTimeout)
	defer cancel()
	rep, err := svc.cfg.ask(ctx, addr, &seqpb.StatusRequest{Local: true})
	var own string
	_ = svc.group.Read(func(st *state.State) { own = st.Meta.Genesis.ClusterID })
	switch {
	case err != nil:
		return fmt.Errorf("store %s does not answer: %w: start it first, and give its store port, by default 7110", addr, err)
	case rep.Cluster != svc.cfg.Cluster || rep.ClusterId != "" && rep.ClusterId != own:
		return fmt.Errorf("store %s belongs to cluster %q with id %q, not %q with id %q", addr, rep.Cluster, rep.ClusterId, svc.cfg.Cluster, own)
	case rep.ClusterId == "":
		return fmt.Errorf("store %s is not bootstrapped yet: check its directory setting, and that a majority of its "+
			"peers is running", addr)
	case len(rep.Sets) == 0 || rep.Sets[0].Name != set:
		return fmt.Errorf("store %s does not belong to set %q", addr, set)
	}
	return checkNotAlloc(rep.Sets[0], addr)
}

// checkNotAlloc refuses the client address of a node. It answers status requests as a store does,
// because it forwards them.
func checkNotAlloc(set *seqpb.SetStatus, addr string) error {
	if !slices.ContainsFunc(set.Allocs, func(n *seqpb.AllocStatus) bool { return n.Addr == addr }) {
		return nil
	}
	var stores []string
	for _, n := range set.Stores {
		stores = append(stores, n.Addr)
	}
	return fmt.Errorf("%s is a client port, not a store's: use --stores %s", addr, shell.Quote(strings.Join(stores, ",")))
}

// SetMoves returns the status of migrations.
func (svc *Service) SetMoves(_ context.Context, q *seqpb.SetMovesRequest) (rep *seqpb.SetMovesReply, err error) {
	rep = &seqpb.SetMovesReply{}
	defer svc.refused(&rep.Refusal, &err)
	if err := svc.requireDirectoryLeader(); err != nil {
		return rep, err
	}
	rep.Moves, err = svc.moves.Statuses(sets.MoveID(q.Id))
	return rep, err
}

// SetMove starts a migration, or only reports its plan in a dry run.
func (svc *Service) SetMove(ctx context.Context, q *seqpb.SetMoveRequest) (rep *seqpb.SetMoveReply, err error) {
	rep = &seqpb.SetMoveReply{}
	defer func() {
		svc.refused(&rep.Refusal, &err)
		if !q.DryRun {
			svc.note(ctx, "move", q.From+" to "+q.To, strings.Join(rep.Move.GetRanges(), " "), rep.Refusal, err)
		}
	}()
	if err := svc.requireDirectoryLeader(); err != nil {
		return rep, err
	}
	rep.Move, err = svc.moves.Start(ctx, q)
	return rep, err
}

// SetAbort ends a migration early. Chunks that are already committed stay with the target Set.
func (svc *Service) SetAbort(ctx context.Context, q *seqpb.SetAbortRequest) (rep *seqpb.SetMoveReply, err error) {
	rep = &seqpb.SetMoveReply{}
	defer svc.audit(ctx, "abort move", fmt.Sprint(q.Id), &rep.Refusal, &err)
	if err := svc.requireDirectoryLeader(); err != nil {
		return rep, err
	}
	rep.Move, err = svc.moves.Abort(ctx, sets.MoveID(q.Id), q.TargetLost)
	return rep, err
}
