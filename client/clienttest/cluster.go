// Package clienttest provides a fake cluster for testing code that uses package client. Real
// clients talk to it over the real protocol, and no server processes are needed.
//
//	cluster := clienttest.Start(t, 2)
//	c := cluster.Client(t)
//	r, err := c.Alloc(ctx, client.UID(42)) // 1, then 2, 3 …
//
// As in a real cluster, numbers are consecutive, are issued by the key's owner, and are
// deduplicated by request ID. A test can move keys, create gaps and make calls fail. Start runs
// entirely in memory, so it also works in a testing/synctest bubble. Listen opens loopback ports,
// for clients in other processes.
//
// The fake does not model a cluster's behavior under faults: nothing is durable, and there are no
// leases. It has one Set, with the spaces of seqsvr dev --chat: uid, conv and chat. All behave as
// ordinary spaces.
package clienttest

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/fake"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

const sections = 1024

// Cluster is a group of fake nodes with in-memory counters. It is shut down when its test ends.
type Cluster struct {
	fake     *fake.Cluster
	services []*frames.Service // one for each node
	// fails holds the error kind to inject for each key. Access it only inside a fake.Change
	// callback.
	fails map[string]client.Kind

	// ctx ends when the cluster is shut down, which closes its listeners and connections.
	ctx   context.Context
	conns *notify.InFlight
}

// Start returns an in-memory cluster. Its addresses work only with its own Client method. Code that calls
// client.Dial itself needs Listen.
func Start(t testing.TB, nodes int) *Cluster {
	t.Helper()
	return start(t, nodes, nil)
}

// Listen returns a cluster that listens on loopback ports; see Addrs.
func Listen(t testing.TB, nodes int) *Cluster {
	t.Helper()
	listeners := make([]net.Listener, nodes)
	for i := range listeners {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners[i] = ln
	}
	return start(t, nodes, listeners)
}

func start(t testing.TB, nodes int, listeners []net.Listener) *Cluster {
	t.Helper()
	if nodes < 1 {
		t.Fatalf("a cluster of %d nodes: want 1 or more", nodes)
	}
	ctx, stop := context.WithCancel(context.Background())
	c := &Cluster{fake: fake.New("clienttest", sections), fails: map[string]client.Kind{}, ctx: ctx, conns: notify.NewInFlight()}
	c.fake.Spaces = nil
	for _, space := range terms.DevelopmentSpaceTexts() {
		c.fake.Spaces = append(c.fake.Spaces, space.Layout())
	}
	// Package openim refuses a space that is not exact.
	c.fake.Spaces = append(c.fake.Spaces, terms.Space{ID: 4, Name: "openim", Kind: terms.KindName, Exact: true})
	c.fake.Map = sets.Single(c.fake.Set, c.fake.Spaces)
	c.fake.Fails = func(_ *fake.Node, key string, f *seqpb.Failure) *seqpb.Failure {
		if kind := c.fails[key]; f == nil && kind != 0 {
			return &seqpb.Failure{Code: seqpb.Code(kind), Message: "as the test wants"}
		}
		return f
	}
	c.fake.Change(func() {
		for i := range nodes {
			addr := fmt.Sprintf("node%d.clienttest:7100", i+1)
			if listeners != nil {
				addr = listeners[i].Addr().String()
			}
			n := c.fake.Add(fmt.Sprintf("node%d", i+1), addr)
			c.services = append(c.services, frames.NewService(n, frames.ServiceOptions{MaxMessageBytes: 4 << 20, Slow: 10 * time.Second}))
		}
		for i := range c.fake.Sections {
			c.fake.Assign(terms.Section(i), c.fake.Nodes[i%nodes])
		}
		c.fake.Push()
	})
	var accepting sync.WaitGroup
	for i, ln := range listeners {
		accepting.Go(func() { c.accept(ln, c.services[i]) })
	}
	t.Cleanup(func() {
		stop()
		accepting.Wait()
		c.conns.Close(context.Background())
		c.fake.Close()
	})
	return c
}

// Addrs are the nodes' addresses, to give to client.Dial.
func (c *Cluster) Addrs() (addrs []string) {
	for _, n := range c.fake.Nodes {
		addrs = append(addrs, n.Addr)
	}
	return addrs
}

// Client returns a client of the cluster, which is closed when the test ends.
func (c *Cluster) Client(t testing.TB, opts ...client.Option) *client.Client {
	t.Helper()
	cl, err := client.Dial(frames.WithWiring(t.Context(), frames.Wiring{Transport: memory{c}}), c.Addrs(), opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	return cl
}

// Move reassigns a key, and the other keys of its section (shard), to the node with the given
// zero-based index. Clients switch to the new node without errors.
func (c *Cluster) Move(key client.Key, node int) {
	c.fake.Change(func() {
		c.fake.Assign(c.fake.SectionOf(key.Space(), key.Text()), c.fake.Nodes[node])
		c.fake.Push()
	})
}

// Skip inserts a gap of the given size before a key's next number, as a machine loss would.
func (c *Cluster) Skip(key client.Key, numbers uint64) {
	_ = c.fake.SectionOf(key.Space(), key.Text()) // validates the key
	c.fake.Change(func() {
		last := c.fake.Counters[key.String()]
		c.fake.NextGap[key.String()] = &seqpb.Gap{From: last + 1, To: last + numbers, Cause: "declared by the test"}
	})
}

// Fail makes all calls for a key fail with the given error kind until Heal is called. Clients retry
// transient errors such as client.KindBusy until the call's deadline. With KindUnknownResult,
// numbers are allocated but not returned.
func (c *Cluster) Fail(key client.Key, with client.Kind) {
	_ = c.fake.SectionOf(key.Space(), key.Text())
	c.fake.Change(func() { c.fails[key.String()] = with })
}

// Heal undoes Fail for a key.
func (c *Cluster) Heal(key client.Key) { c.Fail(key, 0) }
