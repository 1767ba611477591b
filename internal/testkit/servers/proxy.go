package servers

import (
	"context"
	"net"
	"sync"
	"testing"
)

// This file passes TCP connections on to a server, so that tests can observe, delay or cut them.

// Proxy is a listener with its connections. It closes when the test ends.
type Proxy struct {
	listener net.Listener
	ctx      context.Context
	cancel   context.CancelFunc
}

// ListenProxy takes a free port of host. Connections wait until Serve is called.
func ListenProxy(t testing.TB, host string) *Proxy {
	t.Helper()
	listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	must(t, err)
	p := &Proxy{listener: listener}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	t.Cleanup(p.Close)
	return p
}

// StartProxy returns a proxy on loopback that passes everything on to target.
func StartProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	p := ListenProxy(t, "127.0.0.1")
	p.Serve(func(client net.Conn) { p.Forward(client, target, nil, nil) })
	return p
}

// Addr returns the address for clients.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Close refuses new connections and cuts the open ones, which drops the data in transit.
func (p *Proxy) Close() {
	p.cancel()
	_ = p.listener.Close()
}

// Serve returns at once, and runs handle for each connection in its own goroutine.
func (p *Proxy) Serve(handle func(client net.Conn)) {
	go func() {
		for {
			client, err := p.listener.Accept()
			if err != nil {
				return
			}
			go handle(client)
		}
	}()
}

// A Filter sees each piece of data in one direction. It returns what to deliver, and whether the
// connection stays open afterwards. A nil Filter delivers everything.
type Filter func(data []byte) (deliver []byte, open bool)

// Forward connects client to target, and returns when the connection has ended.
func (p *Proxy) Forward(client net.Conn, target string, requests, replies Filter) {
	defer client.Close()
	server, err := new(net.Dialer).DialContext(p.ctx, "tcp", target)
	if err != nil {
		return
	}
	defer context.AfterFunc(p.ctx, func() { _, _ = client.Close(), server.Close() })()
	var both sync.WaitGroup
	both.Go(func() { p.carry(server, client, requests) })
	both.Go(func() { p.carry(client, server, replies) })
	both.Wait()
}

func (p *Proxy) carry(to, from net.Conn, filter Filter) {
	defer to.Close()
	buffer := make([]byte, 64<<10)
	for open := true; open; {
		n, err := from.Read(buffer)
		if err != nil || p.ctx.Err() != nil {
			return
		}
		data := buffer[:n]
		if filter != nil {
			data, open = filter(data)
		}
		if _, err := to.Write(data); err != nil {
			return
		}
	}
}
