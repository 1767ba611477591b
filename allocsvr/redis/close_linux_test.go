package redis

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"
)

// Clients write a whole command before they read, so the server must consume an oversized command
// and reply with an error instead of resetting the connection.
func TestOversizedCommandGetsErrorReplyBeforeClose(t *testing.T) {
	uid := func(i int) string { return fmt.Sprint(4_000_000_000 + i) }
	long := func(n int) func(int) string {
		return func(int) string { return strings.Repeat("x", n) }
	}
	for name, c := range map[string]struct{ in, want string }{
		"one key too many":        {arrayOf("MGET", 10_001, uid), "a command and at most 10000 arguments"},
		"the longest names":       {arrayOf("MGET", 10_001, long(128)), "a command and at most 10000 arguments"},
		"a hundred thousand keys": {arrayOf("MGET", 100_000, uid), "a command and at most 10000 arguments"},
		"too long in all":         {arrayOf("MGET", 3000, long(1000)), "command of more than"},
		"a large value":           {arrayOf("SET", 2, long(1<<20)), "invalid bulk length: at most 1024 bytes"},
		"a large line":            {"MGET" + strings.Repeat(" 1", 1<<20) + "\r\n", "too big inline request"},
		"behind a good one":       {"INCR 650\r\n" + arrayOf("MGET", 20_000, uid), "a command and at most 10000 arguments"},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := start(t, Config{})
			conn := raw(t, s)
			if _, err := io.WriteString(conn, c.in); err != nil {
				t.Fatalf("it cannot be sent whole: %v", err)
			}
			got, err := io.ReadAll(conn)
			reply := strings.TrimPrefix(string(got), ":1\r\n")
			if !strings.HasPrefix(reply, "-ERR Protocol error: ") || !strings.Contains(reply, c.want) || !strings.HasSuffix(reply, "\r\n") || err != nil {
				t.Errorf("got %q %v", got, err)
			}
			conn.Close()
			awaitConns(t, s, 0)
		})
	}
}

func TestClientThatKeepsSendingAfterQuitOrErrorIsDisconnected(t *testing.T) {
	for name, c := range map[string]struct {
		maxWait time.Duration
		last    string
		piece   int
		pause   time.Duration
	}{
		"by the amount":           {time.Hour, "*1000000\r\n", 64 << 10, 0},
		"by the time":             {100 * time.Millisecond, "*1000000\r\n", 1, time.Millisecond},
		"by the time, after QUIT": {100 * time.Millisecond, "QUIT\r\n", 1, time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := start(t, Config{MaxWait: c.maxWait})
			conn := raw(t, s)
			_ = conn.(*net.TCPConn).SetWriteBuffer(64 << 10)
			_, err := io.WriteString(conn, c.last)
			for piece := make([]byte, c.piece); err == nil; time.Sleep(c.pause) {
				_, err = conn.Write(piece)
			}
			if errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error("left open")
			}
			awaitConns(t, s, 0)
		})
	}
}

func TestInputAfterProtocolErrorIsDiscarded(t *testing.T) {
	h := newManualStream(t, newCounters())
	h.send([]byte("*1000000\r\n$4\r\nMGET\r\n$1\r\n1\r\n"))
	h.want("-ERR Protocol error: invalid multibulk length: a command and at most 10000 arguments are accepted\r\n")
	if h.open || !h.f.closing {
		t.Error("the connection is not closing")
	}
	if n := cap(h.f.partial) + cap(h.f.parser.spans); n != 0 {
		t.Errorf("%d bytes are kept", n)
	}
	if h.conn.readDeadline.IsZero() {
		t.Error("it may go on for ever")
	}
}
