package nodeaddr

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// This file allocates ports for development clusters, tests and nodes that ask for port 0.

// Each process takes its nodes' ports from its own block, below the kernel's ephemeral range. This
// keeps other processes from taking a node's port while the node restarts.
const (
	portLow, portHigh = 20_000, 32_000
	blockPorts        = 400
)

// A block is a range of ports that one process owns until it exits.
type block struct {
	// holder keeps the block's first port open, so that no other process takes the block.
	holder net.Listener
	first  int
	used   atomic.Int64
}

var ownBlock = sync.OnceValues(takeBlock)

func takeBlock() (*block, error) {
	const blocks = (portHigh - portLow) / blockPorts
	start := rand.IntN(blocks)
	for i := range blocks {
		first := portLow + (start+i)%blocks*blockPorts
		ln, err := net.Listen("tcp", loopback(first))
		if err == nil {
			return &block{holder: ln, first: first}, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return nil, err
		}
	}
	return nil, fmt.Errorf("no free ports between %d and %d: end other clusters on this machine", portLow, portHigh)
}

// next returns the block's ports in rotation, so that two nodes that have not started yet never get
// the same port.
func (b *block) next() int { return b.first + 1 + int(b.used.Add(1)%(blockPorts-1)) }

// bind reports whether a listener could take an IPv4 address. It does not listen there itself, because a child
// that is forked meanwhile would keep the port in use until it executes its program.
func bind(addr netip.AddrPort) error {
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(socket)
	syscall.CloseOnExec(socket)
	if err := syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return err
	}
	return syscall.Bind(socket, &syscall.SockaddrInet4{Addr: addr.Addr().As4(), Port: int(addr.Port())})
}

// IsFreePort reports whether this process could listen at an IPv4 address.
func IsFreePort(addr string) bool {
	parsed, err := netip.ParseAddrPort(addr)
	return err == nil && parsed.Addr().Is4() && bind(parsed) == nil
}

// FreePorts returns n distinct free addresses on loopback.
func FreePorts(n int) (addrs []string, err error) {
	b, err := ownBlock()
	if err != nil {
		return nil, err
	}
	for range blockPorts - 1 {
		if addr := loopback(b.next()); IsFreePort(addr) {
			addrs = append(addrs, addr)
		}
		if len(addrs) == n {
			return addrs, nil
		}
	}
	return nil, fmt.Errorf("no free port between %d and %d", b.first, b.first+blockPorts)
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// ReservePort chooses the port of HOST:0 for a listener that opens later. It leaves a connection in TIME_WAIT
// there, so for a minute the kernel gives the port only to a listener that asks for it by number.
func ReservePort(addr string) (int, error) {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return 0, err
	}
	defer ln.Close()
	// A firewall may stop or divert this connection. The port is still free then, although not reserved.
	if client, err := net.DialTimeout("tcp", ln.Addr().String(), time.Second); err == nil {
		defer client.Close()
		_ = ln.(*net.TCPListener).SetDeadline(time.Now().Add(time.Second))
		if server, err := ln.Accept(); err == nil {
			server.Close() // The side that closes first enters TIME_WAIT.
		}
	}
	return ln.Addr().(*net.TCPAddr).Port, nil
}
