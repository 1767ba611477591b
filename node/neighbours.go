package node

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
)

// Neighbours lists the AllocSvrs that run in one process. They forward Redis requests to each other
// by function call instead of over the network, if the key is in its owner's memory. The owner
// still checks its lease and epoch.
type Neighbours struct {
	mu   sync.Mutex
	list atomic.Pointer[[]dispatch.Local]
}

func (n *Neighbours) all() []dispatch.Local {
	if p := n.list.Load(); p != nil {
		return *p
	}
	return nil
}

func (n *Neighbours) add(s dispatch.Local) {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := append(slices.Clone(n.all()), s)
	n.list.Store(&list)
}

func (n *Neighbours) remove(s dispatch.Local) {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := slices.DeleteFunc(slices.Clone(n.all()), func(o dispatch.Local) bool { return o == s })
	n.list.Store(&list)
}

type withNeighbours struct {
	dispatch.Local
	neighbours *Neighbours
}

func (l withNeighbours) Alloc(r *dispatch.Request) error   { return l.run(dispatch.Local.Alloc, r) }
func (l withNeighbours) Current(r *dispatch.Request) error { return l.run(dispatch.Local.Current, r) }

func (l withNeighbours) run(op func(dispatch.Local, *dispatch.Request) error, r *dispatch.Request) error {
	if err := op(l.Local, r); err != nil || r.CanWait() {
		return err
	}
	for _, other := range l.neighbours.all() {
		if !r.Pending() {
			break
		}
		if other != l.Local {
			_ = op(other, r)
		}
	}
	return nil
}
