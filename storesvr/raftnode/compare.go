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

// After the same entry all stores of a Set have the same state. So that a store that has not
// is found before it leads, the leader commits an entry that names a page of keys; each
// store digests that page as it is after that entry, and asks the others for theirs. Page
// by page all keys get their turn, and what is on the disk is read with its checksums.
//
// A store that differs from a majority stops, and its next start takes everything from the
// others. If no majority agrees nobody can tell who is right, and the status says so.

const (
	// compareEvery and comparePage: ten million keys take less than two hours.
	compareEvery = 10 * time.Second
	comparePage  = 1 << 14
	// compareAsks is how often the others are asked, since they may lag behind.
	compareAsks  = 3
	comparePause = time.Second
)

// page is cut while nothing is applied, and digested later.
type page struct {
	index uint64
	after terms.Key
	cut   durable.Cut
	meta  []byte
}

// comparison is a store's part in comparing.
type comparison struct {
	*Group
	// pages has room for one that is to be digested. Only the goroutine that applies fills it.
	pages chan page
	// next is where the next page begins: all stores know it, as each of them may lead then.
	next terms.Key

	// ended: nobody digests any more, though entries may still be applied.
	ended atomic.Bool

	mu  sync.Mutex
	own *raftnet.PageDigest
	// differ says who disagrees; a round over all keys without a dispute ends it.
	differ string
	// disputed: this round had one.
	disputed bool
}

func newComparison(g *Group) *comparison { return &comparison{Group: g, pages: make(chan page, 1)} }

// digest is what peers are told; nil: none yet.
func (c *comparison) digest() *raftnet.PageDigest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own
}

// Differ says which stores have another state than others, and nobody knows who is right; empty: none.
func (g *Group) Differ() string {
	g.compared.mu.Lock()
	defer g.compared.mu.Unlock()
	return g.compared.differ
}

// mark cuts the page that an entry names. It is called before the next one is applied. A node
// that is slow, or repeats its log, leaves pages out.
func (c *comparison) mark(index uint64, q state.Compare, st *state.State) {
	if len(c.pages) > 0 {
		return
	}
	c.pages <- page{index: index, after: q.After, cut: c.fsm.keys.Cut(disk.Filter{}, q.After, int(q.Limit)), meta: codec.EncodeMeta(nil, &st.Meta)}
	if c.ended.Load() {
		c.drop()
	}
}

// drop lets a page go that nobody will digest: the file cannot be closed before.
func (c *comparison) drop() {
	select {
	case p := <-c.pages:
		p.cut.Close()
	default:
	}
}

func (c *comparison) run() {
	t := time.NewTicker(compareEvery)
	defer t.Stop()
	defer func() {
		c.ended.Store(true)
		c.drop()
	}()
	for {
		select {
		case p := <-c.pages:
			c.compare(p)
		case <-t.C:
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
	// If it fails, the next one does as well.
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
	others, disputed := c.ask(own)
	switch {
	case others != nil:
		why := fmt.Sprintf("after entry %d its keys from %s on are not what %s have", p.index, p.after, strings.Join(others, " and "))
		// The next start puts the files aside.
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

// sum digests a page. An unreadable one has 0, which nothing else has.
func (c *comparison) sum(p *page) (sum uint64, next terms.Key, done bool, err error) {
	defer func() {
		if r := recover(); r != nil {
			var is bool
			if err, is = r.(error); !is {
				err = fmt.Errorf("%v", r)
			}
			sum, next = 0, p.after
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

// ask compares with the other voters: see judge.
func (c *comparison) ask(own raftnet.PageDigest) (others []string, disputed bool) {
	voters := slices.DeleteFunc(slices.Clone(c.servers()), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	sums := map[string]uint64{}
	for range compareAsks {
		if len(voters) < 2 || !c.pause(comparePause) {
			break
		}
		for _, s := range c.host.others(voters) {
			if _, known := sums[string(s.ID)]; known {
				continue
			}
			if p, err := c.host.visit(s); err == nil && p.Page != nil && p.Page.Index == own.Index {
				sums[string(s.ID)] = p.Page.Sum
			}
		}
		if len(sums) >= len(voters)-1 {
			break
		}
	}
	return judge(own.Sum, sums, len(voters))
}

// judge answers who the others are if a majority agrees without this node. disputed: a
// majority has answered, and none agrees. sums are those of the others that have answered.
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

// DifferError: this store has another state than a majority.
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

// Compared is the entry after which this store has last compared its state; 0: it has not yet.
func (g *Group) Compared() uint64 {
	if own := g.compared.digest(); own != nil {
		return own.Index
	}
	return 0
}
