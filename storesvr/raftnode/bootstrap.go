package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/disk"
)

// A Set must be bootstrapped only once. Otherwise a majority of wiped stores could restart every
// counter at 1 while another store still held the data.
//
// A node with an empty directory therefore polls all initial members before it votes. It bootstraps
// only if all of them report being empty in the same round.
//
// This cannot lose a committed entry. Any majority that elects a new leader includes a node that
// once stored the entry. If that node was wiped, it has since confirmed that no other member has
// data either.
//
// Members that were added later are not polled. If they are running, they contact this node within
// one election, so the node waits that long.
//
// If all members have lost their disks, nothing shows that the Set existed. It is therefore
// bootstrapped closed, unless every initial member knows that it is new (Config.LostData).
//
// All initial members may bootstrap concurrently, because they write the same first entry. A member
// that finds the Set already running waits for the leader to contact it.

const (
	bootstrapIndex        = 1
	bootstrapPollInterval = 100 * time.Millisecond
	// pollsBeforeWarning delays the warning about unreachable members, since nodes do not all start
	// at the same moment.
	pollsBeforeWarning = 20
	peerRetryInterval  = time.Second
	// generationInterval is how often a node increases the version number stored in its data
	// directory. Peers remember that number, so they notice if the node restarts from an older copy
	// of its data. A copy younger than this interval may go unnoticed.
	generationInterval = time.Minute
)

// BootstrapMode reports whether a newly bootstrapped Set must stay out of service until it is
// recovered or reopened. A request from one initial member is enough, because the others may
// wrongly take the Set for a new one. If this node cannot tell yet, whyUnknown says why, and the
// node must not bootstrap the Set.
func (g *Group) BootstrapMode() (closed bool, whyUnknown string) {
	if g.host.peerWantsClosed.Load() {
		return true, ""
	}
	if g.cfg.LostData == nil {
		return false, ""
	}
	return g.cfg.LostData()
}

func (h *host) firstMembers() (c raft.Configuration) {
	for _, p := range h.cfg.Peers {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.RaftAddr)})
	}
	slices.SortFunc(c.Servers, func(a, b raft.Server) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return c
}

// runPeerExchange bootstraps the Set if necessary. It then keeps all members informed of the
// current version of this node's data directory.
func (h *host) runPeerExchange() {
	if h.cfg.Bootstrap {
		h.awaitBootstrap()
	}
	met := map[raft.ServerID]bool{}
	wasIdle := false
	for {
		members := h.servers()
		idle := h.idle()
		if wasIdle && !idle {
			clear(met) // repeat all handshakes: peers did not record this node's data version before it joined
		}
		wasIdle = idle
		missing := len(members) == 0 || idle
		for _, s := range h.others(members) {
			if !met[s.ID] {
				_, err := h.handshake(s)
				met[s.ID] = err == nil
				missing = missing || err != nil
			}
		}
		if missing {
			if !h.pause(peerRetryInterval) {
				return
			}
			continue
		}
		if !h.pause(generationInterval) {
			return
		}
		if err := h.newGeneration(); err != nil {
			h.log.Warn("could not update the data directory's generation token", zap.Error(err))
		}
		clear(met)
	}
}

// awaitBootstrap returns once the node has a Raft configuration, either from bootstrapping or from
// a leader.
func (h *host) awaitBootstrap() {
	told := ""
	for round := 0; len(h.servers()) == 0; round++ {
		why := h.pollInitialMembers()
		if why == "" || h.cfg.Bugs.BootstrapAlone {
			if err := h.bootstrap(); err != nil {
				h.fail(fmt.Errorf("bootstrap the Set: %w", err))
			}
			break
		}
		h.waits.Store(&why)
		if round >= pollsBeforeWarning && why != told {
			told = why
			h.log.Warn("the Set is not bootstrapped from this empty directory", zap.String("why", why),
				zap.String("remedy", "if no leader is elected because most of the stores lost their disks: put the last disks back, or follow "+status.RecoveryRunbook))
		}
		if !h.pause(bootstrapPollInterval) {
			return
		}
	}
	h.waits.Store(nil)
}

// pollInitialMembers returns the reason why the Set cannot be bootstrapped yet, or "" if all
// initial members report that they have no data.
func (h *host) pollInitialMembers() string {
	reasons := notify.Parallel(h.others(h.firstMembers().Servers), h.pollInitialMember)
	blockers := h.bootstrapBlockers()
	if _, whyUnknown := h.BootstrapMode(); len(blockers) == 0 { // The mode does not matter if a peer has the data.
		reasons = append(reasons, whyUnknown)
	}
	reasons = slices.DeleteFunc(append(reasons, blockers...), func(r string) bool { return r == "" })
	if len(reasons) == 0 && !h.cfg.PeersAreAll && h.newcomer.IsQuiet() {
		return "it is waiting briefly for members that were added later"
	}
	return strings.Join(reasons, "; ")
}

func (h *host) pollInitialMember(s raft.Server) string {
	own := h.initialMembers()
	p, err := h.handshake(s)
	switch {
	case err != nil:
		return fmt.Sprintf("%s has not confirmed that it is also empty (%v): start it or, if it is gone for good, follow %s", s.ID, err, status.RecoveryRunbook)
	case p.Unborn && !slices.Equal(p.InitialMembers, own):
		return fmt.Sprintf("%s would bootstrap it with %v, this node with %v: give both the same peers and bootstrap", s.ID, p.InitialMembers, own)
	}
	return ""
}

// bootstrap installs the initial members as the configuration of a new Raft group. It first records
// that the node may vote. A crash between the two steps is safe, and the next start polls the
// members again.
func (h *host) bootstrap() error {
	if err := h.st.Identity.SaveIdentity(func(id *disk.Identity) { id.Joined = true }); err != nil {
		return err
	}
	// ErrCantBootstrap means that a leader has already contacted this node.
	if err := h.raft.BootstrapCluster(h.firstMembers()).Error(); err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return err
	}
	h.newcomer.Done()
	return nil
}
