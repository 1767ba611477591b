package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/storesvr/disk"
)

// A Set is founded once. If a majority of its stores could found it anew on empty
// disks, every counter would start at 1 while another store still has them all.
//
// So a node on an empty directory runs Raft without members at first, and asks all
// founders what they have. Only when in one round all of them say "nothing" it makes
// them the members. Then its vote counts, too: there is nobody left who could remember
// what this node might have forgotten. Until then it votes for nobody.
//
// Why nothing that was committed can get lost that way: to elect a leader a majority
// must have gone through this. One of them had helped to commit what is lost, was wiped
// since, and afterwards heard from all others that they have nothing either.
//
// Members that came later are not asked. If they live, they call on this node within
// an election, and so it waits that long.
//
// All founders may do it at once, as they write the same first entry. If some do and elect a
// leader before the others have asked, the others are told so, and the leader takes them in.

const (
	// foundingEntry is the index of the entry that names the first members.
	foundingEntry = 1
	// askPause is between two rounds of questions to the founders.
	askPause = 100 * time.Millisecond
	// askQuietly is how many rounds are nothing to talk about: nodes do not start at one moment.
	askQuietly = 20
	// visitPause is between two tries to reach a member.
	visitPause = time.Second
	// markEvery is how old a copy of a running node's directory may be, and still be taken for the newest.
	markEvery = time.Minute
)

// FoundClosed reports whether the Set must start closed. One founder's setting is
// enough, because it may be the only one that knows of an earlier cluster's backups.
func (g *Group) FoundClosed() bool { return g.cfg.FoundClosed || g.host.peerWantsClosed.Load() }

// firstMembers are the founders, in the order of their ids.
func (h *host) firstMembers() (c raft.Configuration) {
	for _, p := range h.cfg.Peers {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.RaftAddr)})
	}
	slices.SortFunc(c.Servers, func(a, b raft.Server) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return c
}

// meetPeers founds the Set, if that is to be done, and then tells all members each new mark.
func (h *host) meetPeers() {
	if h.cfg.Bootstrap {
		h.awaitFounding()
	}
	met := map[raft.ServerID]bool{}
	wasIdle := false
	for {
		members := h.servers()
		idle := h.idle()
		if wasIdle && !idle {
			clear(met) // now its mark matters
		}
		wasIdle = idle
		missing := len(members) == 0 || idle
		for _, s := range h.others(members) {
			if !met[s.ID] {
				_, err := h.visit(s)
				met[s.ID] = err == nil
				missing = missing || err != nil
			}
		}
		if missing {
			if !h.pause(visitPause) {
				return
			}
			continue
		}
		if !h.pause(markEvery) {
			return
		}
		if err := h.mark(); err != nil {
			h.log.Warn("could not update the data directory's generation token", zap.Error(err))
		}
		clear(met)
	}
}

// awaitFounding returns when the node has members: as a founder, or because a leader took it in.
func (h *host) awaitFounding() {
	told := ""
	for round := 0; len(h.servers()) == 0; round++ {
		why := h.askFounders()
		if why == "" || h.cfg.Bugs.FoundAlone {
			if err := h.found(); err != nil {
				h.fail(fmt.Errorf("bootstrap the Set: %w", err))
			}
			break
		}
		h.waits.Store(&why)
		if round >= askQuietly && why != told {
			told = why
			h.log.Warn("the Set is not bootstrapped from this empty directory", zap.String("why", why),
				zap.String("remedy", `if no leader is elected because most of the stores lost their disks: put the last disks back, or follow "Two of three stores are lost" in docs/operate/recovery.md`))
		}
		if !h.pause(askPause) {
			return
		}
	}
	h.waits.Store(nil)
}

// askFounders is empty if all founders say that they have nothing.
func (h *host) askFounders() string {
	all := h.firstMembers().Servers
	own := h.founders()
	reasons := make([]string, len(all))
	var wg sync.WaitGroup
	for i, s := range all {
		if s.ID != raft.ServerID(h.cfg.ID) {
			wg.Go(func() { reasons[i] = h.askFounder(s, own) })
		}
	}
	wg.Wait()
	reasons = slices.DeleteFunc(append(reasons, h.births()...), func(r string) bool { return r == "" })
	if len(reasons) == 0 && !h.cfg.PeersAreAll && h.newcomer.IsQuiet() {
		return "it is waiting briefly for members that were added later"
	}
	return strings.Join(reasons, "; ")
}

func (h *host) askFounder(s raft.Server, own []string) string {
	p, err := h.visit(s)
	switch {
	case err != nil:
		return fmt.Sprintf("%s has not confirmed that it is also empty (%v)", s.ID, err)
	case p.Unborn && !slices.Equal(p.Founders, own):
		return fmt.Sprintf("%s would bootstrap it with %v, this node with %v: give both the same peers and bootstrap", s.ID, p.Founders, own)
	}
	return ""
}

// found makes this node a member of a group that has nothing yet. If it dies halfway,
// its next start asks once more; its vote counts already, rightly.
func (h *host) found() error {
	if err := h.st.Identity.SaveIdentity(func(id *disk.Identity) { id.Joined = true }); err != nil {
		return err
	}
	// A leader may have been faster.
	if err := h.raft.BootstrapCluster(h.firstMembers()).Error(); err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return err
	}
	h.newcomer.Done()
	return nil
}
