package cluster

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const unauthenticatedMemoryLimit = 100 << 20

// Unauthenticated clients send large requests that they never finish, on every port.
func TestUnauthenticatedClientsUseBoundedMemory(t *testing.T) {
	testenv.Long(t)
	p := startProcesses(t, ProcessOptions{Stores: 1, Allocs: 1, Redis: true})
	u := usersOf(t, p.Allocs[0].RPCAddr)
	u.token = u.add(&seqpb.User{Name: "boss", Role: "admin"})
	for _, node := range []*Process{p.Stores[0], p.Allocs[0]} {
		login{token: u.token}.awaitKnown(t, node.RPCAddr)
	}
	alloc, store := p.Allocs[0], p.Stores[0]
	for _, c := range []struct {
		name string
		at   *Process
		addr string
		send []byte
	}{
		{"a long Redis command", alloc, alloc.RedisAddr, []byte("*10001\r\n$4\r\nMGET\r\n" + strings.Repeat("$128\r\n"+strings.Repeat("k", 128)+"\r\n", 9000))},
		{"a Redis line", alloc, alloc.RedisAddr, bytes.Repeat([]byte("x"), 1<<20)},
		{"a Redis transaction", alloc, alloc.RedisAddr, append([]byte("MULTI\r\n"), bytes.Repeat([]byte("INCR 1\r\n"), 1<<17)...)},
		{"a long frame", alloc, alloc.RPCAddr, longFrame(1 << 20)},
		{"a long frame at a store", store, store.RPCAddr, longFrame(1 << 20)},
		{"messages that nobody reads", alloc, alloc.RPCAddr, unreadMessages(100, 16000)},
		{"small messages that nobody reads", alloc, alloc.RPCAddr, unreadMessages(100_000, 1)},
		{"messages that no store reads", store, store.RPCAddr, unreadMessages(100, 16000)},
		{"an HTTP body", alloc, alloc.HTTPAddr, []byte("POST /v1/login HTTP/1.1\r\nHost: localhost\r\nContent-Length: 999999\r\n\r\n{\"token\":\"" + strings.Repeat("x", 1<<18))},
		{"an HTTP header", alloc, alloc.HTTPAddr, []byte("GET /healthz HTTP/1.1\r\nHost: localhost\r\nX: " + strings.Repeat("x", 1<<18))},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := c.at.memory(t)
			var senders sync.WaitGroup
			for i := range 400 {
				// Use several source addresses, to simulate several machines.
				d := net.Dialer{Timeout: callTimeout, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(2+i%50))}}
				conn, err := d.Dial("tcp", c.addr)
				must(t, err)
				defer conn.Close()
				go func() { _, _ = io.Copy(io.Discard, conn) }()
				senders.Go(func() {
					_ = conn.SetWriteDeadline(time.Now().Add(2 * time.Second))
					_, _ = conn.Write(c.send)
				})
			}
			senders.Wait()
			after := c.at.memory(t)
			t.Logf("from %d MB to %d MB", before>>20, after>>20)
			if after > before+unauthenticatedMemoryLimit {
				t.Errorf("memory grew from %d MB to %d MB", before>>20, after>>20)
			}
		})
	}
}

// memory returns the process's resident set size in bytes.
func (m *Process) memory(t *testing.T) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID()))
	must(t, err)
	_, rest, _ := strings.Cut(string(text), "VmRSS:")
	kb, err := strconv.Atoi(strings.Fields(rest)[0])
	must(t, err)
	return kb << 10
}

func longFrame(size int) []byte {
	b := frames.Begin([]byte(frames.Preface), frames.Alloc, 0, 1)
	binary.LittleEndian.PutUint32(b[len(frames.Preface):], uint32(size)+1)
	return append(b, make([]byte, size)...)
}

// unreadMessages returns HTTP/2 frames that open an unauthenticated stream and fill it with data
// that the server never reads.
func unreadMessages(frames, size int) []byte {
	var b, header bytes.Buffer
	b.WriteString(http2.ClientPreface)
	f := http2.NewFramer(&b, nil)
	_ = f.WriteSettings()
	enc := hpack.NewEncoder(&header)
	for _, h := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", "/grpc.health.v1.Health/Watch"}, {":authority", "x"}, {"content-type", "application/grpc"}} {
		_ = enc.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
	}
	_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: header.Bytes(), EndHeaders: true})
	_ = f.WriteData(1, false, make([]byte, 5))
	for range frames {
		_ = f.WriteData(1, false, make([]byte, size))
	}
	return b.Bytes()
}
