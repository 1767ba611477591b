package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// Mode controls when a Dialer uses tunnels.
type Mode int

// In mode Auto, a tunnel is used when a direct connection fails or is slow. Mode Never disables
// tunnels, and mode Always uses them for every address that is not in Dialer.Servers.
const (
	Auto Mode = iota
	Never
	Always
)

const (
	// headStart is how long a direct connection is tried before a tunnel is tried too. A firewall
	// may drop the direct attempt silently.
	headStart    = 100 * time.Millisecond
	probeTimeout = time.Second
)

// Dialer connects to advertised addresses, directly if it can and through a tunnel otherwise. A nil
// Dialer always connects directly.
type Dialer struct {
	Mode Mode
	// Servers are the addresses that the user gave.
	Servers []string
	// Secure performs the TLS handshake, and closes the connection on failure. It is nil without
	// TLS.
	Secure func(c net.Conn, addr string) (net.Conn, error)
	// Token returns the login token. It is nil without a login.
	Token func() string
	// OnFirstUse, if not nil, is called the first time that mode Auto falls back to a tunnel.
	OnFirstUse func(addr, via string)
	// Allowance extends the time limits of the client that uses this Dialer.
	Allowance tcp.Allowance

	firstUse sync.Once
	// Addresses that were once dialed directly are never tunneled, because a later dial failure
	// means that the node is down.
	reached sync.Map
	next    atomic.Uint32

	probeMu         sync.Mutex
	probed, proxied bool

	resolve    sync.Once
	onLoopback bool
}

// Limits returns the Dialer's allowance, or nil for a nil Dialer.
func (d *Dialer) Limits() *tcp.Allowance {
	if d == nil {
		return nil
	}
	return &d.Allowance
}

// Dial connects to addr. A tunnel has the type *Conn.
func (d *Dialer) Dial(addr string, timeout time.Duration) (net.Conn, error) {
	if d == nil {
		return tcp.Dial("tcp", addr, timeout)
	}
	return d.dial(addr, timeout, func(ctx context.Context) (*Conn, error) { return d.tunnelViaAny(ctx, addr) })
}

// DialAdmin connects to addr, the admin address that the given server has reported.
func (d *Dialer) DialAdmin(server, addr string, timeout time.Duration) (net.Conn, error) {
	if d == nil {
		return tcp.Dial("tcp", addr, timeout)
	}
	// A node opens a tunnel only to its own admin port. If the user did not give the node's address, the way to the
	// node may itself be a tunnel.
	connect := directly(server)
	if !slices.Contains(d.Servers, server) {
		connect = func(context.Context) (net.Conn, error) { return d.Dial(server, timeout) }
	}
	return d.dial(addr, timeout, func(ctx context.Context) (*Conn, error) { return d.tunnel(ctx, server, AdminPort, connect) })
}

type openTunnel func(context.Context) (*Conn, error)

func (d *Dialer) dial(addr string, timeout time.Duration, open openTunnel) (c net.Conn, err error) {
	if _, reached := d.reached.Load(addr); reached || d.Mode == Never || slices.Contains(d.Servers, addr) {
		return tcp.Dial("tcp", addr, timeout)
	}
	// If the cluster is behind a proxy or port mapping, always tunnel to loopback addresses. A
	// direct dial could reach an unrelated cluster on this machine.
	staysInside := d.Mode == Auto && !isLoopback(addr) && d.mayBeSecureTunnel()
	tunnelFirst := d.Mode == Always || staysInside || isLoopback(addr) && d.behindProxy()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if tunnelFirst {
		c, err = open(ctx)
	} else {
		c, err = race(ctx, addr, open)
	}
	if err != nil && staysInside {
		return nil, fmt.Errorf("%w (a direct connection might bypass a tunnel: allow it with RelayNever or --relay never)", err)
	}
	if err != nil {
		return nil, err
	}
	if tunnel, ok := c.(*Conn); !ok {
		d.reached.Store(addr, true)
	} else if d.Mode == Auto && d.OnFirstUse != nil {
		d.firstUse.Do(func() { d.OnFirstUse(addr, tunnel.Via) })
	}
	return c, nil
}

// race dials directly, and also tries a tunnel if that fails or is slow.
func race(parent context.Context, addr string, open openTunnel) (net.Conn, error) {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	var direct net.Conn
	var directErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		if direct, directErr = tcp.DialContext(ctx, "tcp", addr); directErr == nil {
			cancel()
		}
	}()
	select {
	case <-done:
		if directErr == nil {
			return direct, nil
		}
	case <-time.After(headStart):
	}
	tunnel, err := open(ctx)
	if err == nil {
		cancel()
	}
	<-done
	if err == nil && errors.Is(directErr, syscall.ECONNREFUSED) {
		// Dial directly once more, because the node may have started since the first attempt.
		direct, directErr = tcp.Dial("tcp", addr, headStart)
	}
	switch {
	case directErr == nil:
		if err == nil {
			tunnel.Close()
		}
		return direct, nil
	case err == nil:
		return tunnel, nil
	}
	return nil, fmt.Errorf("%w (%s)", directErr, err.Error())
}

type refusal string

func (r refusal) Error() string { return string(r) }

func (d *Dialer) tunnelViaAny(ctx context.Context, target string) (c *Conn, err error) {
	first := int(d.next.Load())
	for i := range d.Servers {
		at := (first + i) % len(d.Servers)
		if c, err = d.tunnel(ctx, d.Servers[at], target, directly(d.Servers[at])); err == nil {
			break
		}
		d.next.Store(uint32(at + 1))
		if ctx.Err() != nil || errors.As(err, new(refusal)) {
			break
		}
	}
	return c, err
}

// connector opens the connection on which a server is asked for a tunnel.
type connector func(context.Context) (net.Conn, error)

func directly(server string) connector {
	return func(ctx context.Context) (net.Conn, error) { return tcp.DialContext(ctx, "tcp", server) }
}

func (d *Dialer) tunnel(ctx context.Context, server, target string, connect connector) (*Conn, error) {
	q := Request{Target: target}
	if d.Token != nil {
		q.Token = d.Token()
	}
	c, _, err := d.ask(ctx, server, q, connect)
	if err != nil {
		return nil, fmt.Errorf("relay through %s: %w", server, err)
	}
	return newConn(c, server), nil
}

func (d *Dialer) ask(ctx context.Context, server string, q Request, connect connector) (c net.Conn, r reply, err error) {
	raw, err := connect(ctx)
	if err != nil {
		return nil, r, err
	}
	keep := context.AfterFunc(ctx, func() { raw.Close() })
	if c = raw; d.Secure != nil {
		c, err = d.Secure(raw, server)
	}
	if err == nil {
		err = writeMessage(c, Preface, q)
	}
	if err == nil {
		err = readMessage(c, &r)
	}
	switch {
	case !keep():
		err = ctx.Err()
	case r.Error != "":
		err = refusal(r.Error)
	case err == nil:
		return c, r, nil
	}
	raw.Close()
	return nil, r, err
}

// behindProxy reports whether the servers are on another machine, or behind a proxy or port
// mapping. It returns false if no server answers.
func (d *Dialer) behindProxy() bool {
	proxied, _ := d.probe()
	return proxied
}

func (d *Dialer) probe() (proxied, known bool) {
	d.probeMu.Lock()
	defer d.probeMu.Unlock()
	if d.probed {
		return d.proxied, true
	}
	ctx, cancel := context.WithTimeout(context.Background(), d.Allowance.Extend(probeTimeout))
	defer cancel()
	var wg sync.WaitGroup
	var answered sync.Once
	for _, server := range d.Servers {
		wg.Go(func() {
			c, r, err := d.ask(ctx, server, Request{}, directly(server))
			if err != nil {
				return
			}
			defer c.Close()
			local, remote := c.LocalAddr().(*net.TCPAddr), c.RemoteAddr().(*net.TCPAddr)
			sameMachine := local.IP.IsLoopback() || local.IP.Equal(remote.IP)
			answered.Do(func() { d.probed, d.proxied = true, !sameMachine || r.Client != local.String() })
			cancel()
		})
	}
	wg.Wait()
	return d.proxied, d.probed
}

// mayBeSecureTunnel reports whether the servers may be the near end of a tunnel such as SSH's. A direct
// connection would then lack that tunnel's encryption. If no server answers, only a token is worth the caution,
// because a server that does not answer cannot relay either.
func (d *Dialer) mayBeSecureTunnel() bool {
	if d.Secure != nil {
		return false
	}
	d.resolve.Do(func() {
		d.onLoopback = len(d.Servers) > 0 && !slices.ContainsFunc(d.Servers, func(server string) bool { return !resolvesToLoopback(server) })
	})
	if !d.onLoopback {
		return false
	}
	proxied, known := d.probe()
	return proxied || !known && d.Token != nil && d.Token() != ""
}

func resolvesToLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	if host == "" {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // A name that does not resolve leads to no tunnel.
	return slices.ContainsFunc(ips, func(ip net.IP) bool { return ip.IsLoopback() || ip.IsUnspecified() })
}

func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
