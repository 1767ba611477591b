// Package fake is an in-memory Set of AllocSvrs, used by the SDK's tests and by package clienttest.
// Its nodes share their counters, so only routing and connections can fail. Connection faults are
// left to the test.
package fake

import (
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/sets"
)

// Cluster is a group of fake nodes and their counters, keyed by SPACE/KEY. Once it serves calls,
// modify its fields only inside Change.
type Cluster struct {
	mu  sync.Mutex
	now *router.Table
	hub *router.Hub
	// changed is closed and replaced on every change.
	changed chan struct{}

	Name, ID string
	// Set names the Set that the fake nodes form. Others holds the routes of other Sets.
	Set    string
	Map    sets.Map
	Others []*router.SetRoutes
	// Stores has the addresses of this Set's stores.
	Stores []string
	// Spaces must be covered by Map.
	Spaces []terms.Space
	// Version is the version of the Set's routes, and Sections holds each section's owner.
	Version  uint64
	Sections []router.Section
	Sessions terms.SessionID // the last session ID assigned
	Nodes    []*Node
	Restores router.Restores

	Counters map[string]uint64
	// NextGap maps a key to the gap (range of skipped numbers) that its next allocation will report.
	NextGap     map[string]*seqpb.Gap
	Gaps        map[string][]*seqpb.Gap
	byRequestID map[string]allocation

	// Quiet, if true, makes the nodes omit route updates from their replies.
	Quiet bool
	// Forgetful, if true, makes a node deduplicate only the request IDs that it has served itself.
	Forgetful bool
	// SeparateGaps makes Current count no gaps, as during an election.
	SeparateGaps bool
	// Fails is an optional hook that injects failures. Its result replaces f, the node's own
	// failure for the key (nil for success). With CODE_UNKNOWN_RESULT, the number is still
	// allocated.
	Fails func(n *Node, key string, f *seqpb.Failure) *seqpb.Failure
}

type allocation struct {
	first uint64
	count uint32
}

// Node is a fake AllocSvr. It implements seqpb.Seq.
type Node struct {
	c        *Cluster
	ID, Addr string
	// Session is 0 for a node that is not in the route table. Such a node still answers calls.
	Session terms.SessionID
}

// New returns a single-Set cluster with no nodes and with unassigned sections.
func New(name string, sections int) *Cluster {
	return &Cluster{
		Name: name, ID: name, Set: "s1", Map: sets.Single("s1", terms.DefaultSpaces()), Spaces: terms.DefaultSpaces(),
		Sections: make([]router.Section, sections), Version: 1,
		Counters: map[string]uint64{}, NextGap: map[string]*seqpb.Gap{}, Gaps: map[string][]*seqpb.Gap{}, byRequestID: map[string]allocation{},
		hub: router.NewHub(nil), changed: make(chan struct{}),
	}
}

// Add adds a node.
func (c *Cluster) Add(id, addr string) *Node {
	c.Sessions++
	n := &Node{c: c, ID: id, Addr: addr, Session: c.Sessions}
	c.Nodes = append(c.Nodes, n)
	return n
}

// Change runs f under the cluster's lock, and then rebuilds the route table.
func (c *Cluster) Change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	c.now = c.table()
	c.changedLocked()
}

func (c *Cluster) changedLocked() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// Assign gives a section to a node, or unassigns it if to is nil. Call it inside Change.
// Subscribers are notified only by Push.
func (c *Cluster) Assign(s terms.Section, to *Node) {
	c.Version++
	next := router.Section{Epoch: c.Sections[s].Epoch, Changed: c.Version}
	if to != nil {
		next.Owner = to.Session
		next.Epoch++
	}
	c.Sections[s] = next
}

// Push publishes the current routes to subscribers. Call it inside Change.
func (c *Cluster) Push() { c.hub.Replace(c.table()) }

// Close ends the subscriptions.
func (c *Cluster) Close() { c.hub.Close() }

func (c *Cluster) table() *router.Table {
	r := &router.SetRoutes{Name: c.Set, Version: c.Version, Restores: c.Restores, Stores: c.Stores, Sections: append([]router.Section(nil), c.Sections...)}
	for _, n := range c.Nodes {
		if n.Session != 0 {
			r.Nodes = append(r.Nodes, router.Node{Session: n.Session, ID: n.ID, Addr: n.Addr})
		}
	}
	router.SortNodes(r.Nodes)
	t, err := router.New(c.Name, c.ID, c.Spaces, c.Map, append([]*router.SetRoutes{r}, c.Others...)...)
	if err != nil {
		panic(err)
	}
	return t
}

// SectionOf returns a key's section. It panics if the key is invalid.
func (c *Cluster) SectionOf(space, text string) terms.Section {
	k, err := c.parse(space, text)
	if err != nil {
		panic(fmt.Sprintf("key %s/%s: %v", space, text, err))
	}
	return k.id.Section(uint32(len(c.Sections)))
}

type key struct {
	text string
	id   terms.Key
}

func (c *Cluster) parse(space, text string) (key, error) {
	known := []string{}
	for _, s := range c.Spaces {
		if s.Name == space {
			id, err := s.Parse(text)
			return key{space + "/" + text, id}, err
		}
		known = append(known, s.Name)
	}
	return key{}, fmt.Errorf("there is no space %q, only %s", space, strings.Join(known, ", "))
}

func (c *Cluster) keysOf(space string, uids []uint64, names []string) ([]key, error) {
	texts := append([]string{}, names...)
	for _, u := range uids {
		texts = append(texts, strconv.FormatUint(u, 10))
	}
	keys := make([]key, len(texts))
	for i, text := range texts {
		var err error
		if keys[i], err = c.parse(space, text); err != nil {
			return nil, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "%v", err)
		}
	}
	return keys, nil
}
