package bench

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/client"
)

type native struct {
	ks  *keyset
	cfg *config
	// setup prepares and reads the keys. The callers get the measured clients in turn.
	setup    *client.Client
	measured []*client.Client
	callers  atomic.Int64
}

func openNative(ctx context.Context, c *config) (target, error) {
	n := &native{ks: newKeyset(c), cfg: c}
	var err error
	if n.setup, err = dialSDK(ctx, c); err != nil {
		return nil, err
	}
	if err = kindOfSpace(n.setup, c, n.ks); err == nil {
		err = n.dialMeasured(ctx)
	}
	if err != nil {
		_ = n.close() // The first error is the cause.
		return nil, err
	}
	return n, nil
}

func (n *native) dialMeasured(ctx context.Context) error {
	var opts []client.Option
	if n.cfg.mode == modeSingle {
		opts = []client.Option{client.WithMaxBatch(1), client.WithInFlight(n.cfg.callers)}
	} else {
		n.measured = []*client.Client{n.setup}
	}
	for len(n.measured) < n.cfg.clients {
		c, err := dialSDK(ctx, n.cfg, opts...)
		if err != nil {
			return err
		}
		n.measured = append(n.measured, c)
	}
	return nil
}

func (n *native) key(i int) client.Key {
	switch {
	case n.ks.names:
		return client.Name(n.cfg.space, n.ks.text(i))
	case n.cfg.space == client.DefaultSpace:
		return client.UID(n.ks.uid(i))
	}
	return client.In(n.cfg.space, n.ks.text(i))
}

func (n *native) keys() *keyset { return n.ks }
func (n *native) bulk() caller  { return &nativeCaller{n: n, c: n.setup} }

func (n *native) caller() caller {
	return &nativeCaller{n: n, c: n.measured[int(n.callers.Add(1))%len(n.measured)]}
}

func (n *native) current(ctx context.Context, keys []int, into []uint64) error {
	return sdkCurrent(ctx, n.setup, n.key, keys, into)
}

func (n *native) close() error {
	err := n.setup.Close()
	for _, c := range n.measured {
		if c != n.setup {
			err = errors.Join(err, c.Close())
		}
	}
	return err
}

type nativeCaller struct {
	n    *native
	c    *client.Client
	reqs []client.Request
}

func (a *nativeCaller) alloc(keys []int, into []number) {
	id := a.n.cfg.requestID()
	if len(keys) == 1 {
		var opts []client.CallOption
		if id != [16]byte{} {
			opts = []client.CallOption{client.WithRequestID(id)}
		}
		r, err := a.c.Alloc(context.Background(), a.n.key(keys[0]), opts...)
		into[0] = numberOf(&r, err)
		return
	}
	a.reqs = a.reqs[:0]
	for _, k := range keys {
		a.reqs = append(a.reqs, client.Request{Key: a.n.key(k), N: 1, RequestID: id})
	}
	results, err := a.c.AllocMany(context.Background(), a.reqs)
	if len(results) != len(keys) {
		fail(into, err, false)
		return
	}
	for i := range results {
		into[i] = numberOf(&results[i], results[i].Err)
	}
}

func numberOf(r *client.Result, err error) number {
	if err != nil {
		return number{err: err, unknown: errors.Is(err, client.ErrUnknownResult)}
	}
	return number{seq: uint64(r.First), gap: r.Discontinuity != nil}
}
