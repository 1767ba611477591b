package admin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	announceEvery = time.Second
	// Fewer failures in a row may be due to an election.
	announceFailuresPerWarning = 10
)

// Announce sends this node's addresses to the leader when they differ from the recorded ones, as
// after a restart on another host. It runs until the node stops or fails. A leader records its own
// addresses when its term begins.
func (svc *Service) Announce() {
	t := time.NewTicker(announceEvery)
	defer t.Stop()
	conns := leaderconn.New(svc.cfg.Dial)
	defer conns.Close()
	for failures := 0; ; {
		select {
		case <-t.C:
		case <-svc.ctx.Done():
			return
		case <-svc.group.Failed():
			return
		}
		via, changed := svc.newAddress()
		if !changed || svc.leader.Leading() != nil {
			continue
		}
		err := conns.Once(svc.ctx, via, true, leaderconn.Within(svc.peerTimeout(), svc.announceTo))
		switch failures++; {
		case err == nil:
			failures = 0
			svc.log.Info("new addresses announced", zap.String("rpc", svc.cfg.Self.RPCAddr), zap.String("raft", svc.cfg.Self.RaftAddr))
		case errors.Is(err, errStaleReplica) || errors.Is(err, errNoMember):
			svc.log.Error("the new addresses are not announced", zap.Error(err))
			t.Reset(time.Minute)
		case failures%announceFailuresPerWarning == 0:
			svc.log.Warn("the new addresses are not announced yet", zap.Error(err))
		}
	}
}

// newAddress reports whether this node's addresses differ from the recorded ones, and returns the
// stores to notify, the leader first.
func (svc *Service) newAddress() (via []string, changed bool) {
	leader := svc.leader.Address()
	_ = svc.group.Read(func(st *state.State) {
		on, member := st.Meta.Stores[svc.cfg.Self.ID]
		changed = member && (on.RPCAddr != svc.cfg.Self.RPCAddr || on.RaftAddr != svc.cfg.Self.RaftAddr)
		if leader != "" {
			via = append(via, leader)
		}
		for _, id := range slices.Sorted(maps.Keys(st.Meta.Stores)) {
			if a := st.Meta.Stores[id].RPCAddr; id != svc.cfg.Self.ID && a != "" && a != leader {
				via = append(via, a)
			}
		}
	})
	// Also check the address in the Raft configuration. The leader updates it in a separate step,
	// which a leader change can interrupt.
	for _, m := range svc.group.Members() {
		changed = changed || m.ID == svc.cfg.Self.ID && m.RaftAddr != svc.cfg.Self.RaftAddr
	}
	return via, changed
}

var (
	errNoMember     = errors.New("this store is no longer a member")
	errStaleReplica = errors.New("this store has an old copy of a member's directory: give it its own name and an empty directory")
)

// announceTo sends this node's addresses to another store. It first checks that this node is still
// a member, because a removed store must not add itself again.
func (svc *Service) announceTo(ctx context.Context, c Conn) (*seqpb.Refusal, error) {
	// A probe of this store's old address may meet silence, which would use up the call's time.
	rep, err := c.Status(ctx, &seqpb.StatusRequest{NoProbes: true})
	if err != nil {
		return nil, err
	}
	listed := findStore(rep, svc.cfg.Self.ID)
	if listed == nil {
		return nil, errNoMember
	}
	if listed.RaftAddr != svc.cfg.Self.RaftAddr && !svc.group.HasGeneration(listed.Generation) {
		return nil, errStaleReplica
	}
	r, err := c.AddStore(ctx, &seqpb.AddStoreRequest{Id: svc.cfg.Self.ID, RaftAddr: svc.cfg.Self.RaftAddr, Addr: svc.cfg.Self.RPCAddr})
	return r.GetRefusal(), err
}

func findStore(rep *seqpb.StatusReply, id string) *seqpb.StoreStatus {
	for _, set := range rep.Sets {
		for _, s := range set.Stores {
			if s.Id == id {
				return s
			}
		}
	}
	return nil
}
