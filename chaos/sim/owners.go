package sim

import (
	"cmp"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// owners checks that a section is taken from an AllocSvr by force only if a fault hit that
// AllocSvr. Only the keys of such a section may skip numbers.
type owners struct {
	c    *Cluster
	keys map[terms.Section][]string

	mu     sync.Mutex
	sets   map[string]*tenures
	faults []*ownerFault
}

// The tenures type records which AllocSvr currently owns each section of one Set.
type tenures struct {
	index    uint64
	sections []tenure
	// acted holds the AllocSvr sessions that have committed a request. Other sessions have reserved
	// no numbers, and so cannot cause a gap.
	acted map[terms.SessionID]bool
}

// tenure records which AllocSvr owns a section, and when it became the owner.
type tenure struct {
	node    string
	session terms.SessionID
	epoch   terms.Epoch
	changed uint64
	since   int64
}

// ownerFault is a fault that may have erased the memory of some AllocSvrs or expired their leases.
// The end time is 0 while the fault is active.
type ownerFault struct {
	nodes        []string
	begun, ended int64
}

func newOwners(c *Cluster) *owners {
	o := &owners{c: c, keys: map[terms.Section][]string{}, sets: map[string]*tenures{}}
	for _, name := range c.keys() {
		k, err := parseKey(name)
		if err != nil {
			panic(err)
		}
		sec := k.Section(c.opt.Sections)
		o.keys[sec] = append(o.keys[sec], name)
	}
	return o
}

func (o *owners) beginFault(nodes []string) (end func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	b := &ownerFault{nodes: nodes, begun: o.c.recorder.Stamp()}
	o.faults = append(o.faults, b)
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		b.ended = o.c.recorder.Stamp()
	}
}

// The applied method is called whenever a store applies a log entry. It detects sections that were
// taken from an owner that had not released them.
func (o *owners) applied(set string, index uint64, m *state.Meta) {
	o.mu.Lock()
	defer o.mu.Unlock()
	t := o.sets[set]
	if t == nil {
		t = &tenures{acted: map[terms.SessionID]bool{}}
		o.sets[set] = t
	}
	if index <= t.index {
		return
	}
	t.index = index
	for id, ses := range m.Sessions {
		if ses.Acted > 0 {
			t.acted[id] = true
		}
	}
	if len(t.sections) == 0 {
		t.sections = make([]tenure, len(m.Sections))
	}
	for i := range t.sections {
		was, st := &t.sections[i], &m.Sections[i]
		if was.changed == st.Changed {
			continue
		}
		if t.acted[was.session] && slices.Contains(st.Unclean, was.epoch) {
			o.lost(terms.Section(i), was)
		}
		*was = tenure{epoch: cmp.Or(st.Inherited, st.Epoch), changed: st.Changed, since: o.c.recorder.Stamp()}
		if ses := m.Sessions[st.Owner]; ses != nil {
			was.node, was.session = ses.Node, ses.ID
		}
	}
}

// lost reports a violation if a section was taken by force from a node that had no fault. A fault
// just before the node got the section counts too, because the leader may assign sections to a dead
// node.
func (o *owners) lost(sec terms.Section, t *tenure) {
	unnoticed := int64(3 * o.c.opt.TTL)
	i := slices.IndexFunc(o.faults, func(b *ownerFault) bool {
		return slices.Contains(b.nodes, t.node) && (b.ended == 0 || b.ended+unnoticed >= t.since)
	})
	if i < 0 {
		o.c.monitor.violation("section %d was taken from %s at epoch %d, although nothing had happened to it", sec, t.node, t.epoch)
		return
	}
	o.c.recorder.Add(history.Fault{Name: "lost section", Node: t.node, Start: o.faults[i].begun, End: o.c.recorder.Stamp(), Losses: 1, Keys: o.keys[sec]})
}

// index returns the highest log index that any of a Set's stores has applied.
func (o *owners) index(set string) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.sets[set].index
}

// rewound forgets a Set's section owners after its stores are rolled back.
func (o *owners) rewound(set string, index uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sets[set] = &tenures{index: index, acted: map[terms.SessionID]bool{}}
}
