package storetest

import (
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func (l *leader) serve(c *conn, st *clientStream) {
	defer st.down.close()
	var me terms.SessionID
	defer func() {
		l.mu.Lock()
		if l.streams[me] == st {
			delete(l.streams, me)
		}
		l.mu.Unlock()
	}()
	for {
		up, err := st.up.get(l.ctx)
		if err != nil {
			return
		}
		l.mu.Lock()
		ok := true
		switch {
		case up.Hello != nil:
			me, ok = l.hello(st, up.Hello)
		case me == 0 || l.streams[me] != st:
			ok = false
		case up.Heartbeat != nil:
			l.heard[me] = l.clock.Now()
			l.beats[me] = up.Heartbeat.Number
			st.push(&seqpb.SessionDown{Ack: &seqpb.HeartbeatAck{Number: up.Heartbeat.Number}})
		case up.Leaving != nil:
			l.leaving(me)
		}
		l.mu.Unlock()
		if !ok {
			return
		}
	}
}

func refuse(st *clientStream, code seqpb.RefusalCode, message string) (terms.SessionID, bool) {
	st.push(&seqpb.SessionDown{Refusal: &seqpb.Refusal{Code: code, Message: message}})
	return 0, false
}

func (l *leader) hello(st *clientStream, h *seqpb.Hello) (terms.SessionID, bool) {
	switch {
	case l.refused != "":
		return refuse(st, seqpb.RefusalCode_REFUSAL_WRONG_CLUSTER, l.refused)
	case l.unready:
		return refuse(st, seqpb.RefusalCode_REFUSAL_NOT_READY, "told so")
	}
	own := l.state.Meta.Genesis.BootstrapID
	if h.Founding != "" && h.Founding != own {
		return refuse(st, seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING, "the set has bootstrap ID "+own)
	}
	if h.ResumeSession != 0 && h.Heartbeat < l.beats[terms.SessionID(h.ResumeSession)] && !l.cfg.Bugs.TrustOldArena {
		return refuse(st, seqpb.RefusalCode_REFUSAL_OLD_ARENA, "a later heartbeat was heard")
	}
	if id := terms.SessionID(h.ResumeSession); h.ClaimMs != 0 {
		if l.state.Meta.Sessions[id] == nil {
			return refuse(st, seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, "the session is over")
		}
		l.heard[id] = l.clock.Now()
		st.push(&seqpb.SessionDown{ClaimAgainMs: uint32(l.cfg.TTL / 5 / time.Millisecond)})
		return 0, false
	}
	var rep state.Reply
	w := &seqpb.Welcome{
		Founding: own, ClusterId: ClusterID, Set: "s1", Sections: l.cfg.Sections,
		TtlMs: uint32(l.cfg.TTL / time.Millisecond), MarginMs: uint32(l.cfg.TTL / 10 / time.Millisecond),
		HeartbeatMs: uint32(l.cfg.TTL / 5 / time.Millisecond), Spaces: l.routes().Spaces,
	}
	if h.ResumeSession != 0 {
		rep = l.apply(state.Resume{
			Session: terms.SessionID(h.ResumeSession), From: terms.Incarnation(h.ResumeIncarnation),
			Addr: h.Addr, RedisAddr: h.RedisAddr, HTTPAddr: h.HttpAddr, Version: h.Version,
			Acked: terms.BatchSeq(h.BatchAcked), Sent: terms.BatchSeq(h.BatchSent),
		})
		switch {
		case rep.Refusal == state.RefusedOldStore:
			l.endAll()
			return refuse(st, seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, rep.Detail)
		case rep.Refusal == state.RefusedOldArena:
			return refuse(st, seqpb.RefusalCode_REFUSAL_OLD_ARENA, "a later batch was applied")
		case h.ClusterId != ClusterID:
			w.NotResumed = "another cluster"
		case rep.Refusal != state.OK:
			w.NotResumed = "the session is over"
		default:
			w.Resumed = true
		}
	}
	if !w.Resumed {
		rep = l.apply(state.Register{Node: h.Node, Addr: h.Addr, RedisAddr: h.RedisAddr, HTTPAddr: h.HttpAddr, Version: h.Version})
	}
	id := rep.Session.ID
	w.Session, w.Incarnation, w.BatchSeq = uint64(id), uint32(rep.Session.Incarnation), uint64(rep.Session.LastBatch)
	l.heard[id] = l.clock.Now()
	l.streams[id] = st
	st.push(&seqpb.SessionDown{Welcome: w, ClusterVersion: state.MaxVersion})
	l.changed()
	return id, true
}

func (l *leader) leaving(id terms.SessionID) {
	ses := l.state.Meta.Sessions[id]
	l.apply(state.Leave{Session: id, Incarnation: ses.Incarnation})
	for _, o := range l.state.Owned(id) {
		l.revoking[o.Section] = l.fewest(id)
	}
	l.changed()
}

func (l *leader) routes() *seqpb.RouteTable {
	m := &l.state.Meta
	set := &seqpb.SetRoutes{Name: m.Genesis.Set, Version: m.RouteVersion, Sections: uint32(len(m.Sections)), Stores: []string{"store-1"}}
	set.RestoresMs, set.RestoreFloor = m.Recovery.Restores, uint64(m.Recovery.Floor)
	t := &seqpb.RouteTable{Cluster: m.Genesis.Cluster, ClusterId: ClusterID, MapVersion: m.Published.Map.Version, Sets: l.otherSets(set, &m.Published)}
	for _, sp := range m.Spaces() {
		t.Spaces = append(t.Spaces, &seqpb.Space{Id: uint32(sp.ID), Name: sp.Name, Kind: sp.Kind.String(), MaxUid: sp.MaxUID, Exact: sp.Exact, SwitchedMs: sp.SwitchedMS})
	}
	for i := range m.Sections {
		set.Owner = append(set.Owner, uint64(m.Sections[i].Owner))
		set.Epoch = append(set.Epoch, uint64(m.Sections[i].Epoch))
	}
	for _, id := range slices.Sorted(maps.Keys(m.Sessions)) {
		ses := m.Sessions[id]
		set.Nodes = append(set.Nodes, &seqpb.AllocNode{Session: uint64(id), Id: ses.Node, Addr: ses.Addr, RedisAddr: ses.RedisAddr, HttpAddr: ses.HTTPAddr})
	}
	return t
}
