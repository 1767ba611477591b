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

// host implements this node's side of the handshake that starts every connection between stores.
//
// The handshake detects a node that was started from an old copy of its data directory. Peers
// remember that directory's newest generation token (a disk.Mark), and report it before any Raft
// traffic. A node whose directory is older does not vote until it has caught up.
//
// Detection requires a running peer that has seen a newer token. If all stores were rolled back,
// the Set instead stops serving when an AllocSvr reports writes that the stores lack.
type host struct {
	*Group
	// mu is held while a peer's handshake is processed, and while the node leaves the Raft group.
	mu   sync.Mutex
	left bool
	// existingMembers holds the peers that already belong to a Raft group. Any such peer prevents
	// this node from bootstrapping. The values are explanations for the operator.
	existingMembers map[string]string
	// reportedAddrs holds the Raft addresses of members, as reported by other members.
	reportedAddrs map[string]string
	// peerWantsClosed is set once a peer has requested that a new Set serve nothing until it is
	// restored.
	peerWantsClosed atomic.Bool
	// verified is set by MarkVerified, on this node or on a peer. markedVerified is closed in the first case.
	verified       atomic.Bool
	markedVerified chan struct{}
	// requestsMax maps the ID of each peer to the Preamble.RequestsMax that it last sent.
	requestsMax sync.Map
}

// Preamble returns the handshake message to send to the peer with the given ID.
func (h *host) Preamble(to string) raftnet.Preamble {
	id := h.st.Identity.Identity()
	closed, _ := h.BootstrapMode()
	return raftnet.Preamble{
		Cluster: h.cfg.Cluster, Set: h.cfg.Set, Node: h.cfg.ID, ClusterID: id.ClusterID, BootstrapID: id.BootstrapID,
		Unborn: h.hasNoData(&id), InitialMembers: h.initialMembers(), Members: h.members(), Marks: id.Marks, Seen: id.Seen[to],
		Idle: h.idle(), Page: h.compared.digest(), MaxVersion: state.MaxVersion, RequestsMax: h.cfg.RequestsMax,
		FoundClosed: id.BootstrapID == "" && closed, Unverified: !h.Verified(),
	}
}

func (h *host) hasNoData(id *disk.Identity) bool {
	last, err := h.logs.LastIndex()
	return err == nil && last <= bootstrapIndex && id.ClusterID == ""
}

// initialMembers returns the initial members as "ID=address" strings, sorted by ID.
func (h *host) initialMembers() (texts []string) {
	if !h.cfg.Bootstrap {
		return nil
	}
	for _, s := range h.firstMembers().Servers {
		texts = append(texts, fmt.Sprintf("%s=%s", s.ID, s.Address))
	}
	return texts
}

// Meet processes a peer's handshake message, and returns an error if the connection must be
// rejected.
func (h *host) Meet(in raftnet.Preamble) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.left {
		return ErrStopping
	}
	own := h.Preamble(in.Node)
	err := own.Disagrees(&in)
	if err == nil {
		// To Raft, a store of an older release is cut off. It never receives the entry that raises the Set.
		err = checkSupport(&in, max(state.MinVersion, h.ClusterVersion()))
	}
	if err == nil {
		h.noteMembership(&in)
		h.requestsMax.Store(raft.ServerID(in.Node), in.RequestsMax)
		if in.FoundClosed {
			h.peerWantsClosed.Store(true)
		}
		if in.BootstrapID != "" && !in.Unverified {
			h.verified.Store(true)
		}
	}
	// Each side sends its own recent generation tokens (Marks), and the other side's token that it saw last
	// (Seen). A side that does not remember that token has been rolled back.
	if err == nil && !own.Marks.Remember(in.Seen) {
		err = h.demoteStaleReplica(in.Node, in.Seen)
	}
	switch {
	case in.Refused != "":
		if own.Members[in.Node] != "" { // That member may have recovered the Set.
			_ = h.stopIfSuperseded(in.ClusterID, in.Set, in.BootstrapID)
		}
		return fmt.Errorf("it says: %s", in.Refused)
	case err != nil:
		return err
	case !in.Marks.Remember(own.Seen):
		return fmt.Errorf("the directory of %s is empty, or older than what %s has seen: it votes again once a leader has brought it up to date", in.Node, h.cfg.ID)
	}
	if len(own.Members) > 0 {
		maps.Copy(h.reportedAddrs, in.Members)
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

func (h *host) noteMembership(in *raftnet.Preamble) {
	switch {
	case in.Unborn:
		delete(h.existingMembers, in.Node)
	case in.BootstrapID != "":
		h.existingMembers[in.Node] = fmt.Sprintf("%s has bootstrap ID %s; its leader must add this node", in.Node, in.BootstrapID)
	default:
		h.existingMembers[in.Node] = in.Node + " is a member already; its leader must add this node"
	}
}

func (h *host) bootstrapBlockers() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Values(h.existingMembers))
}

// demoteStaleReplica stops the node from voting until it has caught up. It is called when a peer's
// handshake shows that this node's data directory is out of date.
func (h *host) demoteStaleReplica(peer string, seen disk.Mark) error {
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
		err = fmt.Errorf("this node is a stale replica, as %s has seen a newer generation: start the node again, and it "+
			"catches up from a leader before it votes", peer)
		h.fail(err)
	}
	return err
}

// idle reports whether the node has neither joined the Raft group nor accepted data from a leader.
func (h *host) idle() bool {
	id := h.st.Identity.Identity()
	return !id.Joined && !id.Followed
}

// leave makes a stopping node reject handshakes. A handshake writes to the data directory, which
// another process may be about to open.
func (h *host) leave() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.left = true
}

// newGeneration gives the data directory a new generation token, so that peers can recognize older copies of it.
func (h *host) newGeneration() error {
	return h.st.Identity.SaveIdentity(func(id *disk.Identity) { id.Marks = id.Marks.Next() })
}

var errNoIntroducer = errors.New("the transport does not support preambles")

func (h *host) handshake(s raft.Server) (raftnet.Preamble, error) {
	if h.introducer == nil {
		return raftnet.Preamble{}, errNoIntroducer
	}
	return h.introducer.Visit(string(s.ID), string(s.Address))
}

// handshakeAll performs a handshake with every reachable member, and retries each failure once. The
// first attempt fails if the member finds this node's data outdated. This node then takes a new
// generation token, so that the retry can succeed.
func (h *host) handshakeAll(members []raft.Server) {
	var wg sync.WaitGroup
	for _, s := range h.others(members) {
		wg.Go(func() {
			if _, err := h.handshake(s); err != nil {
				_, _ = h.handshake(s)
			}
		})
	}
	wg.Wait()
}

// follow tells all members the generation token of this node's data directory, so that they can detect a
// later rollback. It runs before the node accepts data from a new leader. It tolerates unreachable
// members, except for the leader.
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
	h.handshakeAll(slices.DeleteFunc(slices.Clone(members), func(s raft.Server) bool { return s.ID == leader.ID }))
	_, err := h.handshake(leader)
	return err
}

func (h *host) others(all []raft.Server) []raft.Server {
	return slices.DeleteFunc(slices.Clone(all), func(s raft.Server) bool { return s.ID == raft.ServerID(h.cfg.ID) })
}

// Whereabouts returns all known Raft addresses of a node. The second result reports whether this
// node accepts unknown peers, which it does only until it joins a Raft group.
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
	if addr := h.reportedAddrs[node]; addr != "" {
		at = append(at, addr)
	}
	slices.Sort(at)
	return slices.Compact(at), len(members) == 0
}

func (h *host) members() map[string]string {
	m := map[string]string{}
	for _, s := range h.servers() {
		m[string(s.ID)] = string(s.Address)
	}
	return m
}
