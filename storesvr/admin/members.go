package admin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const catchUpPoll = 50 * time.Millisecond

// AddStore adds a store to the Raft group. The store replicates as a non-voter until it has caught
// up, so that the quorum never depends on an empty disk, and then becomes a voter. Repeating the
// call resumes an interrupted addition.
func (svc *Service) AddStore(ctx context.Context, q *seqpb.AddStoreRequest) (rep *seqpb.StoreChangeReply, err error) {
	rep = &seqpb.StoreChangeReply{}
	defer svc.audit(ctx, "add store", q.Id+" at "+q.RaftAddr, &rep.Refusal, &err)
	leading, err := svc.leading()
	if err != nil {
		return rep, err
	}
	if err := svc.checkAdd(q); err != nil {
		return rep, err
	}
	member := raftnode.Member{ID: q.Id, RaftAddr: q.RaftAddr}
	if !slices.ContainsFunc(svc.group.Members(), func(m raftnode.Member) bool { return m.ID == q.Id && m.Voter }) {
		if err := svc.group.AddMember(ctx, member); err != nil {
			return rep, err
		}
		if err := svc.waitCaughtUp(ctx, leading, q.Id, q.Addr); err != nil {
			return rep, err
		}
	}
	member.Voter = true
	if err := svc.group.AddMember(ctx, member); err != nil {
		return rep, err
	}
	known := state.StoreNode{ID: q.Id, RaftAddr: q.RaftAddr, RPCAddr: q.Addr}
	if err := svc.group.Read(func(st *state.State) { known.HTTPAddr = st.Meta.Stores[q.Id].HTTPAddr }); err != nil {
		return rep, err
	}
	if _, err := svc.group.Propose(ctx, state.PutStore{Node: known}); err != nil {
		return rep, err
	}
	svc.waitKnown(ctx, leading)
	svc.log.Info("store added", zap.String("node", q.Id), zap.String("raft", q.RaftAddr))
	rep.Members = memberTexts(svc.group.Members())
	return rep, nil
}

func (svc *Service) checkAdd(q *seqpb.AddStoreRequest) error {
	// A snapshot stores the members as JSON, which would alter invalid text and so fail its checksum.
	if !utf8.ValidString(q.Id) || !utf8.ValidString(q.RaftAddr) || !utf8.ValidString(q.Addr) {
		return status.Invalidf("a store's ID and addresses must be valid UTF-8")
	}
	if q.Id == "" || len(q.Id) > raftnet.TextMax {
		return status.Invalidf("a store needs an id of 1 to %d bytes", raftnet.TextMax)
	}
	for _, a := range []string{q.RaftAddr, q.Addr} {
		if _, _, err := net.SplitHostPort(a); err != nil {
			return status.Invalidf("address %q of store %q: %v", a, q.Id, err)
		}
	}
	for _, m := range svc.group.Members() {
		switch {
		case m.ID == q.Id && m.RaftAddr != q.RaftAddr && m.Silent == 0 && svc.group.ReachedAt(m.ID) != q.RaftAddr:
			return status.Invalidf("store %q is a member at %s and answers there: stop it first", q.Id, m.RaftAddr)
		case m.ID != q.Id && m.RaftAddr == q.RaftAddr:
			return status.Invalidf("raft address %s is used by store %q", q.RaftAddr, m.ID)
		}
	}
	return nil
}

// waitCaughtUp waits until a new store has applied all entries that were committed before it
// joined.
func (svc *Service) waitCaughtUp(ctx, leading context.Context, id, addr string) error {
	target := svc.group.Status().Applied
	for {
		pctx, cancel := context.WithTimeout(ctx, svc.peerTimeout())
		own, err := svc.cfg.ownStatus(pctx, addr, id)
		cancel()
		if err == nil && own.Applied >= target {
			return nil
		}
		if leading.Err() != nil {
			return raftnode.ErrNotLeader
		}
		if !notify.Pause(ctx, catchUpPoll) {
			return fmt.Errorf("store %q at %s has not caught up (applied %d of %d): is it running, with this cluster's name and an empty directory? %w",
				id, addr, own.GetApplied(), target, errors.Join(ctx.Err(), err))
		}
	}
}

// waitKnown waits until the other responsive stores have learned that the new member may vote. If
// the leader failed before then, the remaining stores could not elect a new one.
func (svc *Service) waitKnown(ctx, leading context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, m := range svc.group.Members() {
		addr, _ := svc.addrOf(m)
		if m.ID == svc.cfg.Self.ID || m.Silent != 0 || addr == "" {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, svc.peerTimeout())
			defer cancel()
			_ = svc.waitCaughtUp(ctx, leading, m.ID, addr)
		})
	}
}

// RemoveStore removes a store from the Raft group. If that store is the leader, it only transfers
// leadership, and the caller must repeat the request on the new leader.
func (svc *Service) RemoveStore(ctx context.Context, q *seqpb.RemoveStoreRequest) (rep *seqpb.StoreChangeReply, err error) {
	rep = &seqpb.StoreChangeReply{}
	defer svc.audit(ctx, "remove store", q.Id, &rep.Refusal, &err)
	if _, err := svc.leading(); err != nil {
		return rep, err
	}
	if !svc.halfRemoved(q.Id) {
		if err := svc.checkRemove(ctx, q.Id); err != nil {
			return rep, err
		}
		if q.Id == svc.cfg.Self.ID {
			if err := svc.group.Transfer(ctx); err != nil {
				return rep, fmt.Errorf("leadership transfer failed: %w", err)
			}
			rep.Refusal = status.Refusal(seqpb.RefusalCode_REFUSAL_NOT_READY, "store %q has transferred leadership: ask the next leader", q.Id)
			return rep, nil
		}
		if err := svc.group.RemoveMember(ctx, q.Id); err != nil {
			return rep, err
		}
	}
	if _, err := svc.group.Propose(ctx, state.DropStore{ID: q.Id}); err != nil {
		return rep, err
	}
	svc.log.Info("store removed", zap.String("node", q.Id))
	rep.Members = memberTexts(svc.group.Members())
	return rep, nil
}

// halfRemoved reports whether a store has left the Raft configuration but is still in the
// replicated store list. That happens when the leader fails between the two steps of a removal.
func (svc *Service) halfRemoved(id string) (yes bool) {
	_ = svc.group.Read(func(st *state.State) { _, yes = st.Meta.Stores[id] })
	return yes && !slices.ContainsFunc(svc.group.Members(), func(m raftnode.Member) bool { return m.ID == id })
}

// checkRemove rejects a removal that would leave the group without a responsive majority.
func (svc *Service) checkRemove(ctx context.Context, id string) error {
	known, voters, alive := false, 0, 0
	for _, m := range svc.group.Members() {
		if m.ID == id {
			known = true
			continue
		}
		if !m.Voter {
			continue
		}
		voters++
		if m.ID == svc.cfg.Self.ID || svc.isResponsive(ctx, m) {
			alive++
		}
	}
	switch {
	case !known:
		return status.Invalidf("there is no store %q: members are %s", id, strings.Join(memberTexts(svc.group.Members()), ", "))
	case voters == 0:
		return status.Invalidf("store %q is the last one", id)
	case alive < voters/2+1:
		return status.Invalidf("without store %q, %d of %d stores would answer, and %d are needed: bring one back, or add one, first", id, alive, voters, voters/2+1)
	}
	return nil
}

// isResponsive reports whether a member is up and can write, by sending it a request. Raft's own view
// is not enough, because Raft notices a failure only after a timeout, and a hung disk not at all.
func (svc *Service) isResponsive(ctx context.Context, m raftnode.Member) bool {
	if m.Silent != 0 {
		return false
	}
	addr, err := svc.addrOf(m)
	if err != nil {
		return false
	}
	if addr == "" {
		return true // the member cannot be probed, so trust Raft's view
	}
	ctx, cancel := context.WithTimeout(ctx, svc.peerTimeout())
	defer cancel()
	own, err := svc.cfg.ownStatus(ctx, addr, m.ID)
	return err == nil && own.GetReport().GetDiskStalledMs() == 0
}

func (svc *Service) addrOf(m raftnode.Member) (addr string, err error) {
	err = svc.group.Read(func(st *state.State) { addr = st.Meta.Stores[m.ID].RPCAddr })
	return addr, err
}

func memberTexts(members []raftnode.Member) (out []string) {
	for _, s := range members {
		out = append(out, fmt.Sprintf("%s@%s", s.ID, s.RaftAddr))
	}
	return out
}
