package router

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
)

// ErrHubClosed is returned by Wait after the hub has been closed.
var ErrHubClosed = errors.New("route hub is closed")

// Hub holds the newest table and wakes the watchers that wait for a newer one. It keeps no state
// per watcher, so a slow watcher costs nothing and skips to the newest table.
type Hub struct {
	current atomic.Pointer[publication]

	mu     sync.Mutex // serializes updates of the table
	closed bool
}

type publication struct {
	table *Table
	// Closing this channel wakes the watchers. That happens when the table is replaced or the hub
	// closes.
	superseded chan struct{}
}

// NewHub returns a hub that holds t, or the empty table if t is nil.
func NewHub(t *Table) *Hub {
	h := &Hub{}
	h.current.Store(&publication{table: cmp.Or(t, &Table{}), superseded: make(chan struct{})})
	return h
}

// Load returns the newest table. It never returns nil.
func (h *Hub) Load() *Table { return h.current.Load().table }

// Watch returns the newest table and a channel that is closed when the table is replaced or the hub
// is closed. It is the equivalent of Wait for use in a select statement.
func (h *Hub) Watch() (*Table, <-chan struct{}) {
	e := h.current.Load()
	return e.table, e.superseded
}

// Merge applies a route update and publishes the result; see Table.Merge.
func (h *Hub) Merge(d Delta) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	next, err := h.Load().Merge(d)
	if err == nil {
		h.publish(next)
	}
	return err
}

// Replace publishes t regardless of its versions. It is used after the cluster was restored from a
// backup.
func (h *Hub) Replace(t *Table) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.publish(t)
}

// Overrule is like Replace, but doubts only the Set map and the routes of the named Sets. Every other Set keeps
// its routes unless t has newer ones. A node knows only its own Set's owners, so t alone would lack them.
func (h *Hub) Overrule(t *Table, doubted []string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	held, parts := h.Load(), slices.Clone(t.Sets)
	for i, s := range parts {
		if !slices.Contains(doubted, s.Name) && held.VersionOf(s.Name) > s.Version {
			parts[i] = held.Set(s.Name)
		}
	}
	next, err := New(t.Cluster, t.ClusterID, t.Spaces, t.Map, parts...)
	if err == nil {
		h.publish(next)
	}
	return err
}

// publish makes t the newest table and wakes the watchers. The caller must hold mu.
func (h *Hub) publish(t *Table) {
	last := h.current.Load()
	if t == last.table {
		return
	}
	if h.closed { // keep the channel closed, so that watchers do not block after Close
		h.current.Store(&publication{table: t, superseded: last.superseded})
		return
	}
	h.current.Store(&publication{table: t, superseded: make(chan struct{})})
	close(last.superseded)
}

// Wait blocks until the hub holds a table other than the given one, and returns it. Typical use:
//
//	for t := hub.Load(); err == nil; t, err = hub.Wait(ctx, t) { … }
func (h *Hub) Wait(ctx context.Context, seen *Table) (*Table, error) {
	e := h.current.Load()
	if e.table != seen {
		return e.table, nil
	}
	select {
	case <-e.superseded:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if t := h.Load(); t != seen {
		return t, nil
	}
	return nil, ErrHubClosed
}

// Close ends all waits; the last table can still be loaded.
func (h *Hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.closed = true
		close(h.current.Load().superseded)
	}
}
