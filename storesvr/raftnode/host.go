package raftnode

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// host is this node as its peers meet it, and what it learns from them.
//
// It finds out that its directory is an old copy: an old copy has forgotten what the
// node acknowledged and for whom it voted since, as a wiped one has. Every connection
// begins with preambles, so a peer that has seen a later mark says so before either gets
// a vote or an entry from the other. The node then is a newcomer again.
//
// What remains: a copy nobody of the peers that are up has seen a later mark of. Nobody can have
// if all stores are old copies; then AllocSvrs know more than the stores, and close the Set.
type host struct {
	*Group
	// mu is held while something is learned, and when the node leaves.
	mu   sync.Mutex
	left bool
	// born has, of each peer that was met last as a member of a group, what it said.
	born map[string]string
	// told has Raft addresses of members, as other members say.
	told map[string]string
	// peerWantsClosed: a peer's preamble had FoundClosed.
	peerWantsClosed atomic.Bool
}

// Preamble is what this node says of itself.
func (h *host) Preamble(to string) raftnet.Preamble {
	id := h.st.Identity.Identity()
	return raftnet.Preamble{
		Cluster: h.cfg.Cluster, Set: h.cfg.Set, Node: h.cfg.ID, Founding: id.Founding,
		Unborn: h.unborn(&id), Founders: h.founders(), Members: h.members(), Marks: id.Marks, Seen: id.Seen[to],
		Idle: h.idle(), Page: h.compared.digest(), MaxVersion: state.MaxVersion,
		FoundClosed: id.Founding == "" && h.FoundClosed(),
	}
}

func (h *host) unborn(id *disk.Identity) bool {
	last, err := h.logs.LastIndex()
	return err == nil && last <= foundingEntry && id.ClusterID == ""
}

// founders are the nodes of the first configuration, in the same order on each of them.
func (h *host) founders() (texts []string) {
	if !h.cfg.Bootstrap {
		return nil
	}
	for _, s := range h.firstMembers().Servers {
		texts = append(texts, fmt.Sprintf("%s=%s", s.ID, s.Address))
	}
	return texts
}

// NodeAt is the id of the member with a Raft address.
func (h *host) NodeAt(addr string) string { return h.nodeAt(raft.ServerAddress(addr)) }

// Meet hears a peer.
func (h *host) Meet(in raftnet.Preamble) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.left {
		return ErrStopping
	}
	own := h.Preamble(in.Node)
	err := own.Disagrees(&in)
	if err == nil {
		err = checkSupport(&in, h.ClusterVersion())
	}
	if err == nil {
		h.noteBirth(&in)
		if in.FoundClosed {
			h.peerWantsClosed.Store(true)
		}
	}
	if err == nil && !own.Marks.Remember(in.Seen) {
		err = h.forgot(in.Node, in.Seen)
	}
	switch {
	case in.Refused != "":
		return fmt.Errorf("it says: %s", in.Refused)
	case err != nil:
		return err
	case !in.Marks.Remember(own.Seen):
		return fmt.Errorf("the directory of %s is empty, or older than what %s has seen: it votes again once a leader has brought it up to date", in.Node, h.cfg.ID)
	}
	if len(own.Members) > 0 {
		maps.Copy(h.told, in.Members)
	}
	if in.Idle || in.Marks.Last() == own.Seen {
		return nil
	}
	return h.st.Identity.SaveIdentity(func(id *disk.Identity) {
		if id.Seen == nil {
			id.Seen = map[string]disk.Mark{}
		}
		id.Seen[in.Node] = in.Marks.Last()
	})
}

func (h *host) noteBirth(in *raftnet.Preamble) {
	switch {
	case in.Unborn:
		delete(h.born, in.Node)
	case in.Founding != "":
		h.born[in.Node] = fmt.Sprintf("%s has bootstrap ID %s; its leader must add this node", in.Node, in.Founding)
	default:
		h.born[in.Node] = in.Node + " is a member already; its leader must add this node"
	}
}

// births are of all that were met, also of those that became members later.
func (h *host) births() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Values(h.born))
}

// RewoundError: an old copy of the node's directory was put back.
type RewoundError struct{ Peer string }

func (e *RewoundError) Error() string {
	return fmt.Sprintf("this node is a stale replica, as %s has seen a newer generation: start the node again, and it "+
		"catches up from a leader before it votes", e.Peer)
}

// forgot makes the node a newcomer: a peer has seen a mark that it does not remember.
func (h *host) forgot(peer string, seen disk.Mark) error {
	joined := false
	err := h.st.Identity.SaveIdentity(func(id *disk.Identity) {
		joined = id.Joined
		id.Joined, id.Followed, id.Marks = false, false, id.Marks.After(seen)
	})
	if err != nil || !joined {
		return err
	}
	h.newcomer.Begin()
	h.log.Warn("this node is a stale replica: it does not vote until a leader has brought it up to date", zap.String("known to", peer))
	if h.raft.State() == raft.Leader {
		err = &RewoundError{Peer: peer}
		h.fail(err)
	}
	return err
}

// idle: see Preamble.
func (h *host) idle() bool {
	id := h.st.Identity.Identity()
	return !id.Joined && !id.Followed
}

// leave ends learning: the directory may be another process's soon.
func (h *host) leave() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.left = true
}

// mark gives the directory a new mark.
func (h *host) mark() error {
	return h.st.Identity.SaveIdentity(func(id *disk.Identity) { id.Marks = id.Marks.Next() })
}

var errNoIntroducer = errors.New("the transport knows no preambles")

// visit exchanges preambles with a peer.
func (h *host) visit(s raft.Server) (raftnet.Preamble, error) {
	if h.introducer == nil {
		return raftnet.Preamble{}, errNoIntroducer
	}
	return h.introducer.Visit(string(s.ID), string(s.Address))
}

// visitAll visits those members that answer. One that remembers an older directory of this node
// says so and refuses; the second visit is that of a newer one.
func (h *host) visitAll(members []raft.Server) {
	var wg sync.WaitGroup
	for _, s := range h.others(members) {
		wg.Go(func() {
			if _, err := h.visit(s); err != nil {
				_, _ = h.visit(s) // whoever is missed here is told later
			}
		})
	}
	wg.Wait()
}

// follow ends the time in which the directory that the node had before would still be the
// newest. The leader must know that before it counts on this node, and the others should.
func (h *host) follow(leader raft.Server) error {
	if err := h.st.Identity.SaveIdentity(func(id *disk.Identity) { id.Followed = true }); err != nil {
		h.fail(err)
		return err
	}
	if h.introducer == nil {
		return nil
	}
	members := h.servers()
	if len(members) == 0 {
		members = h.firstMembers().Servers
	}
	h.visitAll(slices.DeleteFunc(slices.Clone(members), func(s raft.Server) bool { return s.ID == leader.ID }))
	_, err := h.visit(leader)
	return err
}

// others are those but this node.
func (h *host) others(all []raft.Server) []raft.Server {
	return slices.DeleteFunc(slices.Clone(all), func(s raft.Server) bool { return s.ID == raft.ServerID(h.cfg.ID) })
}

// Whereabouts are the Raft addresses at which a node may be: by the configuration of the
// group, by this node's own, and by what members say. open: this node is of no group yet
// and has nothing to lose, so it hears nodes that it does not know.
func (h *host) Whereabouts(node string) (at []string, open bool) {
	members := h.servers()
	for _, s := range members {
		if s.ID == raft.ServerID(node) {
			at = append(at, string(s.Address))
		}
	}
	for _, p := range h.cfg.Peers {
		if p.ID == node {
			at = append(at, p.RaftAddr)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if addr := h.told[node]; addr != "" {
		at = append(at, addr)
	}
	slices.Sort(at)
	return slices.Compact(at), len(members) == 0
}

// members are what this node tells others of its group.
func (h *host) members() map[string]string {
	m := map[string]string{}
	for _, s := range h.servers() {
		m[string(s.ID)] = string(s.Address)
	}
	return m
}
