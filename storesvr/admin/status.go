package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// overview tells how Sets and nodes are.
type overview struct{ *node }

// Status answers from any node: the leader's view where it can be had, else this node's own.
func (o overview) Status(ctx context.Context, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	if !q.GetLocal() && o.leader.Leading() == nil {
		pctx, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		leader := o.leader.Address()
		if leader == o.cfg.Self.RPCAddr {
			leader = ""
		}
		rep, err := o.cfg.status(pctx, leader, true)
		if err == nil && rep.GetRefusal().GetCode() == seqpb.RefusalCode_REFUSAL_NONE {
			return rep, nil
		}
	}
	return o.localStatus(ctx)
}

func (o overview) localStatus(ctx context.Context) (*seqpb.StatusReply, error) {
	var m state.Meta
	var applied uint64
	if err := o.group.Read(func(st *state.State) { m, applied = st.Meta.Clone(), st.Applied }); err != nil {
		return nil, err
	}
	rep := &seqpb.StatusReply{Cluster: o.cfg.Cluster, ClusterId: m.Genesis.ClusterID, MapVersion: m.Published.Map.Version}
	set := &seqpb.SetStatus{Name: o.cfg.Set, RouteVersion: m.RouteVersion, Sections: uint32(len(m.Sections))}
	set.Closed, set.Differ = m.Closed, o.group.Differ()
	set.ClusterVersion = m.ClusterVersion()
	set.ClockMs = uint64(time.Now().UnixMilli())
	set.Ranges = sets.Texts(m.Ranges, m.Spaces())
	set.Stores = o.storeStatuses(ctx, &m, applied)
	set.Allocs = o.leader.Allocs(&m)
	for i := range m.Sections {
		if m.Sections[i].Owner == 0 {
			set.Unowned++
		}
	}
	set.Moving = uint32(o.leader.Moving())
	o.addBackups(set)
	rep.Sets = []*seqpb.SetStatus{set}
	return rep, nil
}

// addBackups tells of the backups that this node makes by itself.
func (o overview) addBackups(set *seqpb.SetStatus) {
	k := o.cfg.Backups
	if k == nil || k.Every() == 0 {
		return
	}
	made, failure := k.Newest()
	set.BackupEveryMs, set.BackupFailure = uint64(k.Every()/time.Millisecond), failure
	if !made.IsZero() {
		set.BackupMs = uint64(made.UnixMilli())
	}
}

// storeStatuses: a leader asks the others how far they are.
func (o overview) storeStatuses(ctx context.Context, m *state.Meta, applied uint64) []*seqpb.StoreStatus {
	leader := o.group.Status().Leader
	leads := o.leader.Leading() != nil
	var out []*seqpb.StoreStatus
	type answer struct {
		s       *seqpb.StoreStatus
		applied uint64
	}
	members := o.group.Members()
	asked, answers := 0, make(chan answer, len(members))
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	for _, member := range members {
		s := &seqpb.StoreStatus{
			Id: member.ID, Addr: m.Stores[member.ID].RPCAddr, RaftAddr: member.RaftAddr,
			Role: "follower", Voter: member.Voter,
		}
		self := member.ID == o.cfg.Self.ID
		switch {
		case member.ID == leader:
			s.Role = "leader"
		case self && o.group.Joining(), !self && !s.Voter:
			s.Role = "joining"
		}
		if self {
			s.Applied = applied
		} else {
			if leads {
				s.LastContactMs = uint64(member.Silent / time.Millisecond)
			}
			if leads && o.cfg.Dial != nil && s.Addr != "" {
				asked++
				go func() {
					a, _ := o.cfg.appliedBy(ctx, s.Addr, s.Id)
					answers <- answer{s, a}
				}()
			}
		}
		out = append(out, s)
	}
	for range asked {
		a := <-answers
		a.s.Applied = a.applied
	}
	return out
}

var errJoining = errors.New("it has not caught up with the leader yet")

// appliedBy asks another store how far it has applied. It is an error, too, that its vote does not count yet.
func (c *Config) appliedBy(ctx context.Context, addr, id string) (uint64, error) {
	rep, err := c.status(ctx, addr, true)
	if err != nil {
		return 0, err
	}
	for _, set := range rep.Sets {
		for _, s := range set.Stores {
			if s.Id == id && s.Role == "joining" {
				return s.Applied, errJoining
			}
			if s.Id == id {
				return s.Applied, nil
			}
		}
	}
	return 0, fmt.Errorf("store %s at %s does not know itself as a member yet", id, addr)
}
