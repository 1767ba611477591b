package upgrade

import (
	"encoding/binary"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// head1 holds the applied Raft index and the cluster metadata, as stored in format 1 state files
// and snapshots.
type head1 struct {
	applied uint64
	meta    *state.Meta
}

func (h head1) Head() (uint64, *state.Meta) { return h.applied, h.meta }

func decodeHead1(b []byte) (head1, error) {
	r := newReader1("meta", b)
	var applied [8]byte
	r.Copy("applied index", applied[:])
	version := r.Format(1, 2)
	m := r.meta()
	if version == 1 { // this version was written only by clusters with a single Set
		m.Genesis = m.Genesis.OwningAll()
		m.BootstrapSets()
	} else {
		r.setsMeta(m)
	}
	if err := r.End(); err != nil {
		return head1{}, err
	}
	return head1{binary.LittleEndian.Uint64(applied[:]), m}, state.Check(&state.State{Meta: *m})
}

func (r reader1) meta() *state.Meta {
	m := &state.Meta{
		Genesis: r.genesis(), Sections: list(r, r.sectionState), NextSession: r.sessionID(),
		Sessions: map[terms.SessionID]*state.SessionState{}, Stores: map[string]state.StoreNode{}, Draining: map[string]bool{},
	}
	for _, s := range list(r, r.session) {
		m.Sessions[s.ID] = s
	}
	for range r.Count("stores", 1) {
		n := state.StoreNode{ID: r.text(), RaftAddr: r.text(), RPCAddr: r.text(), HTTPAddr: r.text()}
		m.Stores[n.ID] = n
	}
	for _, node := range list(r, r.text) {
		m.Draining[node] = true
	}
	m.RouteVersion = r.Uvarint("route version")
	return m
}

func (r reader1) genesis() state.Genesis {
	g := state.Genesis{Cluster: r.text(), ClusterID: r.text(), Set: r.text(), Sections: r.Uint32("sections"), Spaces: list(r, r.space)}
	g.BootstrapID = BootstrapID(g.ClusterID, g.Set)
	return g
}

func (r reader1) space() terms.Space {
	s := terms.Space{ID: r.SpaceID(), Name: r.text(), Kind: terms.Kind(r.Byte("kind")), MaxUID: r.Uvarint("max uid")}
	s.Unhashed = s.Kind == terms.KindUID && s.MaxUID > terms.DenseUIDMax
	return s
}

func (r reader1) sectionState() state.SectionState {
	return state.SectionState{Owner: r.sessionID(), Epoch: r.epoch(), Unclean: list(r, r.epoch), Changed: r.Uvarint("changed")}
}

func (r reader1) session() *state.SessionState {
	return &state.SessionState{
		ID: r.sessionID(), Incarnation: r.incarnation(), Acted: r.incarnation(), LastBatch: terms.BatchSeq(r.Uvarint("batch")),
		Node: r.text(), Addr: r.text(), RedisAddr: r.text(), HTTPAddr: r.text(), Version: r.text(),
		Leaving: r.Bool("leaving"), Changed: r.Uvarint("changed"),
	}
}

func (r reader1) setsMeta(m *state.Meta) {
	m.Genesis.Directory, m.Genesis.Ranges, m.Ranges = r.Bool("directory"), list(r, r.keyRange), list(r, r.keyRange)
	if m.Genesis.Directory {
		m.Directory = nested(r, reader1.directory)
		m.Published = m.Directory.Published
	} else {
		m.Published = nested(r, reader1.published)
	}
	m.Out, m.In = state.Outgoings{}, state.Incomings{}
	for _, o := range list(r, r.outgoing) {
		m.Out[o.Move] = o
	}
	for _, in := range list(r, r.incoming) {
		m.In[in.Move] = in
	}
	m.MovesEnded = r.moveID()
}

func (r reader1) outgoing() *state.Outgoing {
	owned := func() state.OwnedSection { return state.OwnedSection{Section: r.section(), Epoch: r.epoch()} }
	return &state.Outgoing{
		Move: r.moveID(), Part: r.part(), Range: r.keyRange(), To: r.text(), Phase: state.OutPhase(r.Byte("phase")),
		Waiting: list(r, r.sessionID), Vacated: list(r, owned), Frozen: r.Uvarint("frozen"),
	}
}

func (r reader1) incoming() *state.Incoming {
	return &state.Incoming{
		Move: r.moveID(), Part: r.part(), Range: r.keyRange(), From: r.text(), Phase: state.InPhase(r.Byte("phase")), Keys: r.Uvarint("keys"),
	}
}

func (r reader1) directory() *sets.Directory {
	return &sets.Directory{Published: r.published(), LastMove: r.moveID(), Moves: list(r, r.move)}
}

func (r reader1) published() sets.Published {
	p := sets.Published{Map: sets.Map{Version: r.Uvarint("map version")}, Home: r.text()}
	p.Sets = list(r, func() sets.SetInfo { return sets.SetInfo{Name: r.text(), Stores: list(r, r.text)} })
	for _, s := range p.Sets {
		p.Map.Sets = append(p.Map.Sets, s.Name)
	}
	owners := append([]string{sets.Unassigned}, p.Map.Sets...)
	p.Map.Entries = list(r, func() sets.Entry {
		return sets.Entry{Range: r.keyRange(), Set: owners[r.Limited("owner", uint64(len(p.Sets)))]}
	})
	return p
}

func (r reader1) move() sets.Move {
	return sets.Move{
		ID: r.moveID(), From: r.text(), To: r.text(), Ranges: list(r, r.keyRange), State: sets.MoveState(r.Byte("state")), Reason: r.text(),
		At: int(r.Uint32("range")), Next: r.position(), Part: r.part(), PartRange: r.keyRange(), PartState: sets.PartState(r.Byte("part state")),
		Parts: r.Uint32("parts"), Keys: r.Uvarint("keys"), Checksum: r.Fixed64("checksum"), Frozen: r.freezes(),
		StartedMS: r.Varint("start"), EndedMS: r.Varint("end"),
	}
}

func (r reader1) freezes() sets.Frozen {
	f := sets.Frozen{MaxUS: r.Uint32("longest freeze")}
	for i := range r.Limited("buckets", uint64(len(f.Counts))) {
		f.Counts[i] = r.Uint32("freezes")
	}
	return f
}
