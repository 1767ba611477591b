package fake

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

var _ seqpb.Seq = (*Node)(nil)

// countMax is the largest count per key in a request. It matches the AllocSvr's default.
const countMax = 1_000_000

// windowSince is the start of the deduplication period that nodes report, in Unix milliseconds.
const windowSince = 1000

func (n *Node) refuses(k key) (f *seqpb.Failure) {
	c := n.c
	if s := c.Sections[k.id.Section(uint32(len(c.Sections)))]; s.Owner == 0 || s.Owner != n.Session {
		f = &seqpb.Failure{Code: seqpb.Code_CODE_NOT_OWNER, Message: "it is not this node's", Epoch: uint64(s.Epoch)}
		for _, o := range c.Nodes {
			if s.Owner != 0 && o.Session == s.Owner {
				f.OwnerAddr = o.Addr
			}
		}
	}
	if c.Fails != nil {
		f = c.Fails(n, k.text, f)
	}
	return f
}

func (n *Node) refusesRead(k key) *seqpb.Failure {
	if f := n.refuses(k); f != nil && f.Code != seqpb.Code_CODE_UNKNOWN_RESULT {
		return f
	}
	return nil
}

func (n *Node) serve(keys []key, refuses func(key) *seqpb.Failure, one func(i int, key string) *seqpb.Failure) (failed []*seqpb.Failure) {
	for i, k := range keys {
		f := refuses(k)
		if f == nil {
			f = one(i, k.text)
		} else if f.Code == seqpb.Code_CODE_UNKNOWN_RESULT {
			one(i, k.text)
		}
		if f != nil {
			f.Index = uint32(i)
			failed = append(failed, f)
		}
	}
	return failed
}

func (n *Node) routeDelta(mapVersion, setVersion uint64) *seqpb.RouteTable {
	if n.c.Quiet {
		return nil
	}
	return n.c.now.Behind(n.c.Set, mapVersion, setVersion)
}

// Alloc implements seqpb.Seq.
func (n *Node) Alloc(_ context.Context, q *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	keys, err := n.c.keysOf(q.Space, q.Uids, q.Names)
	switch {
	case err != nil:
		return nil, err
	case len(q.Counts) != 0 && len(q.Counts) != len(keys), len(q.RequestIds) != 0 && len(q.RequestIds) != len(keys):
		return nil, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "%d counts and %d request ids for %d keys", len(q.Counts), len(q.RequestIds), len(keys))
	case len(q.Counts) > 0 && slices.Max(q.Counts) > countMax:
		return nil, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "%d numbers of a key: want 1 to %d", slices.Max(q.Counts), countMax)
	}
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	rep := &seqpb.AllocReply{First: make([]uint64, len(keys)), MapVersion: c.Map.Version, SetVersion: c.Version}
	rep.Failures = n.serve(keys, n.refuses, func(i int, key string) *seqpb.Failure {
		count, id := uint32(1), ""
		if len(q.Counts) > 0 {
			count = q.Counts[i]
		}
		if len(q.RequestIds) > 0 && len(q.RequestIds[i]) > 0 {
			id = key + string(q.RequestIds[i])
			if c.Forgetful {
				id += n.Addr
			}
		}
		return n.allocate(rep, uint32(i), key, count, id)
	})
	rep.Routes = n.routeDelta(q.MapVersion, q.SetVersion)
	c.changedLocked()
	return rep, nil
}

func (n *Node) allocate(rep *seqpb.AllocReply, i uint32, key string, count uint32, id string) *seqpb.Failure {
	c := n.c
	if id != "" {
		rep.WindowSinceMs = windowSince
		if g, ok := c.byRequestID[id]; ok && g.count != count {
			return &seqpb.Failure{Code: seqpb.Code_CODE_INVALID_ARGUMENT, Message: fmt.Sprintf("this request id got %d numbers before, not %d", g.count, count)}
		} else if ok {
			rep.First[i] = g.first
			rep.Replayed = append(rep.Replayed, i)
			return nil
		}
	}
	last, gap := c.Counters[key], c.NextGap[key]
	if gap != nil {
		last = gap.To
	}
	if count == 0 || uint64(terms.MaxSeq)-last < uint64(count) {
		return &seqpb.Failure{Code: seqpb.Code_CODE_EXHAUSTED, Message: fmt.Sprintf("cannot allocate %d numbers after %d", count, last)}
	}
	if gap != nil {
		rep.Discontinuities = append(rep.Discontinuities, &seqpb.Discontinuity{Index: i, From: gap.From, To: gap.To})
		c.Gaps[key] = append(c.Gaps[key], gap)
		delete(c.NextGap, key)
	}
	rep.First[i] = last + 1
	c.Counters[key] = last + uint64(count)
	if id != "" {
		c.byRequestID[id] = allocation{rep.First[i], count}
	}
	return nil
}

func (n *Node) Current(_ context.Context, q *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	keys, err := n.c.keysOf(q.Space, q.Uids, q.Names)
	if err != nil {
		return nil, err
	}
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	rep := &seqpb.CurrentReply{Current: make([]uint64, len(keys)), MapVersion: c.Map.Version, SetVersion: c.Version}
	rep.Failures = n.serve(keys, n.refusesRead, func(i int, key string) *seqpb.Failure {
		last, exists := c.Counters[key]
		rep.Current[i] = last
		terms.PresenceOf(exists, terms.Seq(last)).Record(&rep.Presence, i, len(keys))
		return nil
	})
	if len(q.Last) == len(keys) && !c.SeparateGaps {
		rep.InHoles = make([]int64, len(keys))
		for i, k := range keys {
			for _, g := range c.Gaps[k.text] {
				rep.InHoles[i] += status.Gap{From: terms.Seq(g.From), To: terms.Seq(g.To)}.Between(terms.Seq(q.Last[i]), terms.Seq(rep.Current[i]))
			}
		}
	}
	rep.Routes = n.routeDelta(q.MapVersion, q.SetVersion)
	return rep, nil
}

func (n *Node) Advance(_ context.Context, q *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error) {
	keys, err := n.c.keysOf(q.Space, q.Uids, q.Names)
	if err != nil {
		return nil, err
	}
	if len(q.To) != len(keys) {
		return nil, status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "%d numbers for %d keys", len(q.To), len(keys))
	}
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	rep := &seqpb.AdvanceReply{Before: make([]uint64, len(keys)), Current: make([]uint64, len(keys)), MapVersion: c.Map.Version, SetVersion: c.Version}
	rep.Failures = n.serve(keys, n.refusesRead, func(i int, key string) *seqpb.Failure {
		last, exists := c.Counters[key]
		to, issued := q.To[i], q.Issued || q.IfNone
		if issued {
			c.Counters[key] = last
			terms.PresenceOf(exists, terms.Seq(last)).Record(&rep.Presence, i, len(keys))
		}
		rep.Before[i], rep.Current[i] = last, last
		if to > last && (!q.IfNone || !exists || last == 0 && !q.Issued) {
			if !issued {
				c.Gaps[key] = append(c.Gaps[key], &seqpb.Gap{From: last + 1, To: to, Cause: "advance"})
			}
			c.Counters[key], rep.Current[i] = to, to
			rep.Raised = append(rep.Raised, uint32(i))
		}
		return nil
	})
	c.changedLocked()
	return rep, nil
}

func (n *Node) Gaps(_ context.Context, q *seqpb.GapsRequest) (*seqpb.GapsReply, error) {
	uids, names := status.KeysOfGaps(q)
	keys, err := n.c.keysOf(q.Space, uids, names)
	if err != nil {
		return nil, err
	}
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	rep := &seqpb.GapsReply{}
	for i, k := range keys {
		for _, g := range n.c.Gaps[k.text] {
			rep.Gaps = append(rep.Gaps, &seqpb.Gap{Index: uint32(i), From: g.From, To: g.To, Cause: g.Cause})
		}
	}
	return rep, nil
}

func (n *Node) GetRoutes(context.Context, *seqpb.RoutesRequest) (*seqpb.RouteTable, error) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.c.now.Whole().Message(), nil
}

func (n *Node) WatchRoutes(_ *seqpb.RoutesRequest, stream seqpb.Seq_WatchRoutesServer) error {
	t := n.c.hub.Load()
	for d, news := t.Whole(), true; ; {
		if news {
			if err := stream.Send(d.Message()); err != nil {
				return err
			}
		}
		next, err := n.c.hub.Wait(stream.Context(), t)
		switch {
		case err != nil:
			return err
		case next.ClusterID != t.ClusterID:
			return status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "the nodes of a restored cluster are started anew")
		}
		d, news = next.Since(t)
		t = next
	}
}

const keepaliveInterval = time.Second

// watch is the state of one stream of keys.
type watch struct {
	keys []key
	// told has the last value sent for each key that is still watched, or -1 before the first.
	told map[int]int64
	// edits counts the applied requests of an editable stream.
	edits uint64
}

func (w *watch) apply(c *Cluster, space string, q *seqpb.WatchKeysRequest) error {
	keys, err := c.keysOf(space, q.Uids, q.Names)
	for _, k := range keys {
		w.told[len(w.keys)] = -1
		w.keys = append(w.keys, k)
	}
	for _, i := range q.Remove {
		delete(w.told, int(i))
	}
	return err
}

// editsOf returns the later requests of a stream, or nil if its keys are fixed.
func editsOf(q *seqpb.WatchKeysRequest, stream seqpb.Seq_WatchKeysServer) <-chan *seqpb.WatchKeysRequest {
	in, ok := stream.(interface {
		Recv() (*seqpb.WatchKeysRequest, error)
	})
	if !ok || !q.Editable {
		return nil
	}
	edits := make(chan *seqpb.WatchKeysRequest)
	go func() {
		for edit, err := in.Recv(); err == nil; edit, err = in.Recv() {
			select {
			case edits <- edit:
			case <-stream.Context().Done():
				return
			}
		}
	}()
	return edits
}

func (n *Node) WatchKeys(q *seqpb.WatchKeysRequest, stream seqpb.Seq_WatchKeysServer) error {
	w, edits := &watch{told: map[int]int64{}}, editsOf(q, stream)
	if err := w.apply(n.c, q.Space, q); err != nil {
		return err
	}
	if edits != nil {
		w.edits = 1
	}
	alive := time.NewTicker(keepaliveInterval)
	defer alive.Stop()
	for owed := edits != nil; edits != nil || len(w.told) > 0; {
		m, changed := n.updates(w)
		if owed || len(m.Index)+len(m.Failures) > 0 {
			if err := stream.Send(m); err != nil {
				return err
			}
		}
		select {
		case <-changed:
			owed = false
		case <-alive.C:
			owed = true
		case edit := <-edits:
			if err := w.apply(n.c, q.Space, edit); err != nil {
				return err
			}
			w.edits, owed = w.edits+1, true
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
	return nil
}

// updates returns the next message for the watched keys, and a channel that is closed on the next
// change.
func (n *Node) updates(w *watch) (m *seqpb.KeyValues, changed <-chan struct{}) {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	m = &seqpb.KeyValues{Edits: w.edits}
	for i, k := range w.keys {
		was, ok := w.told[i]
		if !ok {
			continue
		}
		if f := n.refusesRead(k); f != nil {
			f.Index = uint32(i)
			m.Failures = append(m.Failures, f)
			delete(w.told, i)
		} else if last := int64(c.Counters[k.text]); last > was {
			w.told[i] = last
			m.Index, m.Current = append(m.Index, uint32(i)), append(m.Current, uint64(last))
		}
	}
	return m, c.changed
}
