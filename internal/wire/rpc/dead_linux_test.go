package rpc

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// silence makes the server's open sockets drop every packet, as if its address had gone dead.
func (f *fixture) silence(t *testing.T) {
	f.trans.mu.Lock()
	defer f.trans.mu.Unlock()
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	for c := range f.trans.conns {
		raw, err := c.(*guestConn).Conn.(syscall.Conn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		raw.Control(func(fd uintptr) {
			err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
		})
		if err != nil {
			t.Skipf("socket filters are not available: %v", err)
		}
		t.Cleanup(func() { c.Close() })
	}
}

func TestConnectionsToADeadAddressAreDropped(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("it waits for the kernel's timeout")
	}
	f := start(t, Options{})
	call := func(c *SeqConn, within time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		_, err := c.Alloc(ctx, &seqpb.AllocRequest{Uids: []uint64{1}})
		return err
	}
	open := func(c *SeqConn) int {
		c.conns.mu.Lock()
		defer c.conns.mu.Unlock()
		return len(c.conns.open)
	}
	idle, sending := dialSeq(t, f.addr), dialSeq(t, f.addr)
	for range 2 * runtime.GOMAXPROCS(0) { // enough calls to open every connection in Kitex's pool
		if err := errors.Join(call(idle, time.Minute), call(sending, time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	f.silence(t)
	if call(sending, 100*time.Millisecond) == nil {
		t.Fatalf("the server still answers, on one of %d connections", open(sending))
	}
	testenv.EventuallySucceeds(t, time.Minute, func() error {
		if open(idle)+open(sending) > 0 {
			return fmt.Errorf("still open: %d idle, %d with unacknowledged data", open(idle), open(sending))
		}
		return nil
	})
	if err := errors.Join(call(idle, time.Minute), call(sending, time.Minute)); err != nil {
		t.Errorf("after reconnecting: %v", err)
	}
}
