package testenv

import (
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// This file provides helpers for testing network servers.

// IgnoreKitex returns goleak options that ignore Kitex's process-wide goroutines: timers, worker
// pools and stream preallocation.
func IgnoreKitex() []goleak.Option {
	var o []goleak.Option
	for _, f := range []string{
		"github.com/cloudwego/kitex/pkg/utils.(*SharedTicker).Tick",
		"github.com/cloudwego/kitex/pkg/utils.(*SharedTicker).syncExec",
		"github.com/cloudwego/kitex/client.(*timeoutPool).createWorker.func1",
		"github.com/cloudwego/kitex/client.(*timeoutPool).createTicker.func1",
		"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/grpc.preallocateForStream",
	} {
		o = append(o, goleak.IgnoreAnyFunction(f))
	}
	return o
}

// Dial opens a raw TCP connection with a 10 s deadline, which is closed when the test ends.
func Dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	Must(t, err)
	t.Cleanup(func() { c.Close() })
	Must(t, c.SetDeadline(time.Now().Add(10*time.Second)))
	return c
}

// ClosesOn calls write on a new connection, and reports whether the server then closes it.
func ClosesOn(t *testing.T, addr string, write func(c net.Conn)) bool {
	t.Helper()
	c := Dial(t, addr)
	write(c)
	_, err := io.Copy(io.Discard, c)
	var ne net.Error
	return !errors.As(err, &ne) || !ne.Timeout()
}

// Within returns a context with timeout d, which is canceled when the test ends.
func Within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// Heap runs a garbage collection, and returns the size of the live heap.
func Heap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
