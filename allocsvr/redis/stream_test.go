package redis

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// alsoWithTLS runs a test without TLS and with it.
func alsoWithTLS(t *testing.T, test func(t *testing.T, cfg Config)) {
	t.Run("plain", func(t *testing.T) { test(t, Config{}) })
	t.Run("tls", func(t *testing.T) {
		server, _ := testTLS()
		test(t, Config{TLS: server})
	})
}

var testTLS = sync.OnceValues(func() (server, client *tls.Config) {
	web := httptest.NewTLSServer(nil)
	web.Close()
	client = web.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	client.ServerName = "example.com"
	return &tls.Config{Certificates: web.TLS.Certificates}, client
})

// heldConn collects writes while held is not nil.
type heldConn struct {
	net.Conn
	held *bytes.Buffer
}

func (c *heldConn) Write(b []byte) (int, error) {
	if c.held != nil {
		return c.held.Write(b)
	}
	return c.Conn.Write(b)
}

// Clients such as ioredis write each command separately, which makes it a TLS record.
func TestCommandsThatArriveDuringACommitShareTheNext(t *testing.T) {
	alsoWithTLS(t, func(t *testing.T, cfg Config) {
		s, l := start(t, cfg)
		wire := &heldConn{Conn: dial(t, s)}
		c := withTLSOf(s, wire)
		_, _ = io.WriteString(c, "INCR 667\r\n")
		<-l.entered
		// One write to the socket makes the records arrive together. They exceed streamBytes.
		wire.held = &bytes.Buffer{}
		want := ":1\r\n"
		for i := range 2 * batchMax {
			_, _ = io.WriteString(c, "*2\r\n$4\r\nINCR\r\n$3\r\n650\r\n")
			want += fmt.Sprintf(":%d\r\n", i+1)
		}
		_, _ = wire.held.WriteTo(wire.Conn)
		close(l.block)
		got := make([]byte, len(want))
		if _, err := io.ReadFull(c, got); string(got) != want {
			t.Fatalf("%q %v", got, err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if !slices.Equal(l.late, []int{1, batchMax, batchMax}) {
			t.Errorf("the commands waited in batches of %v", l.late)
		}
	})
}

func TestTLSRecordThatArrivesInPiecesIsAnswered(t *testing.T) {
	server, _ := testTLS()
	s, _ := start(t, Config{TLS: server})
	wire := &heldConn{Conn: dial(t, s)}
	c := withTLSOf(s, wire)
	r := bufio.NewReader(c)
	expect := func(want string) {
		t.Helper()
		if got, err := r.ReadString('\n'); got != want {
			t.Fatalf("got %q %v, want %q", got, err, want)
		}
	}
	_, _ = io.WriteString(c, "PING\r\n")
	expect("+PONG\r\n")
	wire.held = &bytes.Buffer{}
	for missing := 1; missing < 30; missing++ {
		_, _ = io.WriteString(c, "PING\r\n")
		_, _ = io.WriteString(c, "INCR 1\r\n")
		_, _ = wire.Conn.Write(wire.held.Next(wire.held.Len() - missing))
		expect("+PONG\r\n")
		_, _ = wire.held.WriteTo(wire.Conn)
		expect(fmt.Sprintf(":%d\r\n", missing))
	}
}

func TestListenerMayProvideTLS(t *testing.T) {
	server, trusts := testTLS()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := newCounters()
	s, err := Serve(tls.NewListener(ln, server), Config{Pipeline: pipelineOf(Config{}, l, fakeForward{own: l}), Spaces: terms.DefaultSpaces})
	if err != nil {
		t.Fatal(err)
	}
	c := newClient(t, s, goredis.Options{TLSConfig: trusts})
	ctx := context.Background()
	for i := range 3 {
		if n, err := c.Incr(ctx, "room").Result(); n != int64(i+1) || err != nil {
			t.Errorf("%d %v", n, err)
		}
	}
	if v, err := c.MGet(ctx, "room", "none").Result(); err != nil || v[0] != "3" {
		t.Errorf("%v %v", v, err)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := s.Stop(ctx); err != nil {
		t.Error(err)
	}
}

// servePipe serves a connection that has no buffers, so a write returns only when it has been read.
func servePipe(t *testing.T, s *Server) net.Conn {
	peer, nc := net.Pipe()
	t.Cleanup(func() { peer.Close() })
	_ = peer.SetDeadline(time.Now().Add(time.Minute))
	s.wg.Go(newStream(nc, s.newClient(nc)).run)
	return peer
}

func TestStreamStopsReadingWhileRepliesAreUnread(t *testing.T) {
	s, _ := start(t, Config{})
	c := servePipe(t, s)
	const commands, infoMax = 600, 1000
	_, _ = io.WriteString(c, strings.Repeat("INFO\r\n", commands))
	got := make([]byte, 4*unsentMax)
	n, err := c.Read(got)
	if n <= unsentMax || n > unsentMax+infoMax {
		t.Fatalf("%d bytes are kept for a peer that does not read: %v", n, err)
	}
	// After one more byte, the server is in the middle of its second write.
	_, _ = c.Read(got[n : n+1])
	if s.bufferedBytes.Load() == 0 {
		t.Error("unread replies do not count against the memory limit")
	}
	_ = c.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
	if _, err := io.WriteString(c, "PING\r\n"); !os.IsTimeout(err) {
		t.Fatalf("the server took more input: %v", err)
	}
	_ = c.SetWriteDeadline(time.Time{})
	go func() { _, _ = io.WriteString(c, "QUIT\r\n") }()
	rest, _ := io.ReadAll(c)
	if replies := bytes.Count(append(got[:n+1], rest...), []byte("# Server")); replies != commands {
		t.Errorf("%d replies to %d commands", replies, commands)
	}
}

func TestPeerWithUnreadRepliesIsDisconnectedEarlyWhenBuffersAreFull(t *testing.T) {
	s, _ := start(t, Config{MaxWait: time.Hour})
	s.bufferedBytes.Add(bufferedBytesMax)
	_, _ = io.WriteString(servePipe(t, s), strings.Repeat("INFO\r\n", 600))
	awaitConns(t, s, 0)
	if n := s.bufferedBytes.Load() - bufferedBytesMax; n != 0 {
		t.Errorf("%d bytes are still counted", n)
	}
}

// Closing a socket with unread input would reset the connection and lose the reply.
func TestStoppedStreamDeliversReplyDespiteUnreadInput(t *testing.T) {
	s, l := start(t, Config{linger: time.Minute})
	c := raw(t, s)
	_, _ = io.WriteString(c, "INCR 667\r\nIN")
	<-l.entered
	_, _ = io.WriteString(c, "CR 1\r\n")
	s.refuse()
	close(l.block)
	if got, err := io.ReadAll(c); string(got) != ":1\r\n" || err != nil {
		t.Errorf("%q %v", got, err)
	}
	awaitConns(t, s, 1)
	c.Close()
	awaitConns(t, s, 0)
}
