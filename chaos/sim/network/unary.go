package network

import (
	"context"
	"time"
)

type message interface {
	Marshal([]byte) ([]byte, error)
	Unmarshal([]byte) error
}

type pointer[T any] interface {
	*T
	message
}

// clone copies a message by encoding and decoding it, so that no memory is shared.
func clone[T any, P pointer[T]](m P) P {
	b, err := m.Marshal(nil)
	if err != nil {
		panic("a message that cannot be encoded: " + err.Error())
	}
	c := P(new(T))
	if err := c.Unmarshal(b); err != nil {
		panic("a message that cannot be decoded: " + err.Error())
	}
	return c
}

const callTimeout = 2 * time.Second

// waitsLong lists the slow RPCs, for which the caller's deadline may exceed the default timeout.
var waitsLong = map[string]bool{"Directory": true, "PartState": true, "Command": true, "Export": true, "ReopenSet": true, "AddStore": true}

type answer[R any] struct {
	reply R
	err   error
}

// call delivers a unary request to an address and returns the reply. handler looks up the method on
// the receiving process, and returns nil if the process does not serve it.
func call[Q, R any, QP pointer[Q], RP pointer[R]](
	c Conn, ctx context.Context, method string, req QP, handler func(*Process) func(context.Context, QP) (RP, error),
) (RP, error) {
	n, from, addr := c.net, c.From, c.addr
	if from.ctx.Err() != nil {
		return nil, ErrReset
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	m := &Message{From: from.Host, To: hostOf(addr), Addr: addr, Method: method, Body: clone[Q, QP](req)}
	p := n.plan(m)
	done := make(chan answer[RP], 1)
	deadline, bounded := ctx.Deadline()

	deliver := func(m *Message, p plan, original bool) {
		if !n.carry(m, p) {
			return
		}
		srv := n.enter(addr)
		var h func(context.Context, QP) (RP, error)
		if srv != nil {
			if h = handler(srv); h == nil {
				srv.Handlers.Done()
			}
		}
		if h == nil {
			if original && n.sleep(p.delay) {
				done <- answer[RP]{err: ErrRefused}
			}
			return
		}
		n.events.Add("arrives     %s", describe{m})
		var follow Answerer
		if n.Arrived != nil {
			follow = n.Arrived(srv, m)
		}
		sctx, cancel := context.WithCancel(srv.ctx)
		if bounded && original {
			sctx, cancel = context.WithDeadline(srv.ctx, deadline)
		}
		defer cancel()
		reply, err := h(sctx, clone[Q, QP](m.Body.(QP)))
		srv.Handlers.Done()
		if srv.ctx.Err() != nil {
			// The process has died, so its handler's reply is discarded.
			if original && !srv.silent && n.sleep(p.delay) {
				done <- answer[RP]{err: ErrReset}
			}
			return
		}
		if err != nil {
			n.events.Add("fails       %s: %v", describe{m}, err)
			if original && n.sleep(p.delay) {
				done <- answer[RP]{err: err}
			}
			return
		}
		back := &Message{From: m.To, To: m.From, Method: method, Reply: true, Request: m, Copy: m.Copy, Body: clone[R, RP](reply)}
		if follow != nil {
			follow.Leaves(back)
		}
		if !original {
			return
		}
		if !n.carry(back, n.plan(back)) {
			return
		}
		n.events.Add("answers     %s", describe{back})
		done <- answer[RP]{reply: back.Body.(RP)}
	}

	n.spawn(func() { deliver(m, p, true) })
	if p.again > 0 || p.verdict.Again != nil {
		dup := *m
		dup.Copy = true
		n.spawn(func() {
			if p.verdict.Again != nil && !n.await(p.verdict.Again) {
				return
			}
			if n.sleep(p.again) {
				deliver(&dup, plan{delay: p.delay, waitsOut: true}, false)
			}
		})
	}

	patience := callTimeout
	if bounded && waitsLong[method] {
		patience = max(patience, time.Until(deadline))
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case a := <-done:
		// A paused process receives the reply only after it resumes.
		if !n.awaitResume(from.Host) || from.ctx.Err() != nil {
			return nil, ErrReset
		}
		return a.reply, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-from.ctx.Done():
		return nil, ErrReset
	case <-timer.C:
		return nil, ErrTimeout
	case <-n.down:
		return nil, ErrReset
	}
}
