package raftnode

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// All stores of a Set must have the same state after the same entry. To detect a diverged replica
// before it becomes leader, the leader periodically commits an entry that names a page of keys.
// Each store computes a digest of that page as of that entry, and compares it with its peers'
// digests. Successive pages cover all keys, which also verifies the checksums on disk.
//
// A store that differs from a majority stops, and recovers its state from its peers at the next
// start. If no majority agrees, the correct state is unknown, and the status reports the
// divergence.

const (
	// At this rate, the stores compare ten million keys in less than two hours.
	compareEvery = 10 * time.Second
	comparePage  = 1 << 14
	// compareAttempts is how many times a store requests its peers' digests, since the peers may
	// lag.
	compareAttempts = 3
	comparePause    = time.Second
)

// A page is a point-in-time view of consecutive keys. Its checksum is computed in the background.
type page struct {
	index uint64
	after terms.Key
	cut   durable.Cut
	meta  []byte
}

type comparison struct {
	*Group
	// pages queues at most one page of keys to be checksummed. Only the goroutine that applies log
	// entries sends to it.
	pages chan page
	// The next comparison starts after this key. Every store tracks it, in case it becomes the
	// leader.
	next terms.Key

	// ended is set once the comparison goroutine has exited. Log entries may still be applied
	// afterwards.
	ended atomic.Bool

	mu  sync.Mutex
	own *raftnet.PageDigest
	// differ describes the last comparison in which no majority of the stores had the same
	// checksum. It is cleared after a full pass over the keys finds no such disagreement.
	differ string
	// disputed is set if the current pass over the keys has found a page on which no majority of
	// the stores agrees.
	disputed bool
}

func newComparison(g *Group) *comparison { return &comparison{Group: g, pages: make(chan page, 1)} }

func (c *comparison) digest() *raftnet.PageDigest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own
}

// Differ returns a description of the problem if the stores' states differ and no majority of them
// agrees. Otherwise it returns "".
func (g *Group) Differ() string {
	g.compared.mu.Lock()
	defer g.compared.mu.Unlock()
	return g.compared.differ
}

// mark queues a point-in-time view of some keys, whose checksum the replicas will compare. It must
// run before the next log entry is applied. It does nothing if a view is already queued.
func (c *comparison) mark(index uint64, q state.Compare, st *state.State) {
	if len(c.pages) > 0 {
		return
	}
	c.pages <- page{index: index, after: q.After, cut: c.fsm.keys.Cut(disk.Filter{}, q.After, int(q.Limit)), meta: codec.EncodeMeta(nil, &st.Meta)}
	if c.ended.Load() {
		c.drop()
	}
}

// drop discards the queued page of keys, if any. An open page would block closing the state file.
func (c *comparison) drop() {
	select {
	case p := <-c.pages:
		p.cut.Close()
	default:
	}
}

func (c *comparison) run() {
	tick := time.Tick(compareEvery)
	defer func() {
		c.ended.Store(true)
		c.drop()
	}()
	for {
		select {
		case p := <-c.pages:
			c.compare(p)
		case <-tick:
			c.propose()
		case <-c.leaving:
			return
		case <-c.failure.Done():
			return
		}
	}
}

func (c *comparison) propose() {
	if c.raft.State() != raft.Leader {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), compareEvery)
	defer cancel()
	// A failure is harmless, because the next tick retries.
	_, _ = c.Propose(ctx, state.Compare{After: c.next, Limit: comparePage})
}

func (c *comparison) compare(p page) {
	sum, next, done, unreadable := c.sum(&p)
	if c.next = next; done {
		c.next = terms.Key{}
	}
	own := raftnet.PageDigest{Index: p.index, Sum: sum}
	c.mu.Lock()
	c.own = &own
	if p.after == (terms.Key{}) {
		if !c.disputed {
			c.differ = ""
		}
		c.disputed = false
	}
	c.mu.Unlock()
	others, disputed := c.comparePeers(own)
	switch {
	case others != nil:
		why := fmt.Sprintf("after entry %d its keys from %s on are not what %s have", p.index, p.after, strings.Join(others, " and "))
		// Mark the data directory as unusable. At its next start, the store moves the files aside
		// and recovers its state from its peers.
		err := c.st.Identity.SaveIdentity(func(id *disk.Identity) { id.Discard = why })
		c.fail(errors.Join(&DifferError{Why: why, Err: unreadable}, err))
	case unreadable != nil:
		c.fail(unreadable)
	case disputed:
		text := fmt.Sprintf("the stores have different counters from %s on after entry %d, and no majority of them agrees", p.after, p.index)
		c.log.Error("stores differ", zap.String("why", text))
		c.mu.Lock()
		defer c.mu.Unlock()
		c.differ, c.disputed = text, true
	}
}

// sum returns the checksum of a page of keys, which is 0 only if the page cannot be read.
func (c *comparison) sum(p *page) (sum uint64, next terms.Key, done bool, err error) {
	defer func() {
		if r := recover(); r != nil {
			sum, next, err = 0, p.after, errorOf(r)
		}
	}()
	defer p.cut.Close()
	records, next, done := p.cut.Read()
	h := fnv.New64a()
	for _, part := range []uint64{disk.Digest(records), uint64(len(records)), next.Hi, next.Lo, uint64(next.Space)} {
		_ = binary.Write(h, binary.BigEndian, part)
	}
	_, _ = h.Write(p.meta)
	return max(1, h.Sum64()), next, done, nil
}

func (c *comparison) comparePeers(own raftnet.PageDigest) (others []string, disputed bool) {
	voters := slices.DeleteFunc(slices.Clone(c.servers()), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	sums := map[string]uint64{}
	for range compareAttempts {
		if len(voters) < 2 || !c.pause(comparePause) {
			break
		}
		for _, s := range c.host.others(voters) {
			if _, known := sums[string(s.ID)]; known {
				continue
			}
			if p, err := c.host.handshake(s); err == nil && p.Page != nil && p.Page.Index == own.Index {
				sums[string(s.ID)] = p.Page.Sum
			}
		}
		if len(sums) >= len(voters)-1 {
			break
		}
	}
	return judge(own.Sum, sums, len(voters))
}

// judge compares this node's checksum with its peers' checksums. If a majority agrees on a
// different one, it returns those peers. It sets disputed if a majority replied but did not agree.
func judge(own uint64, sums map[string]uint64, voters int) (others []string, disputed bool) {
	agree := map[uint64][]string{}
	for id, sum := range sums {
		agree[sum] = append(agree[sum], id)
	}
	for sum, ids := range agree {
		if sum != own && sum != 0 && len(ids) > voters/2 {
			slices.Sort(ids)
			return ids, false
		}
	}
	return nil, len(sums)+1 > voters/2 && len(agree[own])+1 <= voters/2
}

// DifferError reports that this store's state differs from that of a majority.
type DifferError struct {
	Why string
	Err error
}

func (e *DifferError) Error() string {
	s := "this store's state is wrong: " + e.Why
	if e.Err != nil {
		s += fmt.Sprintf(" (%v)", e.Err)
	}
	return s + ": restart it to recover the state from its peers"
}

func (e *DifferError) Unwrap() error { return e.Err }

// Compared returns the log index at which this store last compared its state with its peers, or 0.
func (g *Group) Compared() uint64 {
	if own := g.compared.digest(); own != nil {
		return own.Index
	}
	return 0
}
