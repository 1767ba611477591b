package nodeaddr

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"strconv"
	"sync"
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

	mu   sync.Mutex
	used int
}

var ownBlock = sync.OnceValues(takeBlock)

func takeBlock() (*block, error) {
	const blocks = (portHigh - portLow) / blockPorts
	start := rand.IntN(blocks)
	for i := range blocks {
		first := portLow + (start+i)%blocks*blockPorts
		ln, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(first)))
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
func (b *block) next() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used++
	return b.first + 1 + b.used%(blockPorts-1)
}

func listen() (net.Listener, error) {
	b, err := ownBlock()
	if err != nil {
		return nil, err
	}
	for range blockPorts {
		ln, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(b.next())))
		if err == nil {
			return ln, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return nil, err
		}
	}
	return nil, fmt.Errorf("no free port between %d and %d", b.first, b.first+blockPorts)
}

// delayForks keeps new processes from starting, because one would keep a tested port open until it executes
// its program.
func delayForks() (resume func()) {
	if runtime.GOOS != "linux" { // net.Listen may take this lock itself.
		return func() {}
	}
	finishPidfdCheck()
	syscall.ForkLock.RLock()
	return syscall.ForkLock.RUnlock
}

// finishPidfdCheck makes package os test its pidfd support now. That test runs once, at the first use of a
// process, and forks without taking ForkLock.
var finishPidfdCheck = sync.OnceFunc(func() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release()
	}
})

// IsFreePort reports whether this process could listen at an address.
func IsFreePort(addr string) bool {
	defer delayForks()()
	ln, err := net.Listen("tcp", addr)
	return err == nil && ln.Close() == nil
}

// FreePorts returns n distinct free addresses. It keeps each port open until it has found them all.
func FreePorts(n int) ([]string, error) {
	defer delayForks()()
	var addrs []string
	for range n {
		ln, err := listen()
		if err != nil {
			return nil, err
		}
		defer ln.Close()
		addrs = append(addrs, ln.Addr().String())
	}
	return addrs, nil
}

// ReservePort chooses the port of HOST:0 for a listener that opens later. It leaves a connection in TIME_WAIT
// there, so for a minute the kernel gives the port only to a listener that asks for it by number.
func ReservePort(addr string) (int, error) {
	defer delayForks()()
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
