package redis

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestMalformedInputGetsErrorAndClosesConnection(t *testing.T) {
	s, _ := start(t, Config{})
	for name, c := range map[string]struct{ in, want string }{
		"bulk of 1 GB":        {"*2\r\n$4\r\nINCR\r\n$1073741824\r\n", "-ERR Protocol error: invalid bulk length"},
		"negative bulk":       {"*1\r\n$-1\r\n", "-ERR Protocol error: invalid bulk length"},
		"a billion arguments": {"*1000000000\r\n", "-ERR Protocol error: invalid multibulk length"},
		"no bulk":             {"*1\r\nINCR\r\n", "-ERR Protocol error: expected '$'"},
		"bulk without end":    {"*1\r\n$4\r\nPINGxx", "-ERR Protocol error: unterminated bulk string"},
		"endless line":        {strings.Repeat("a", 20_000), "-ERR Protocol error: too big inline"},
		"binary":              {"\x16\x03\x01\x02\x00\n", "-ERR Protocol error"},
	} {
		t.Run(name, func(t *testing.T) {
			conn := raw(t, s)
			_, _ = io.WriteString(conn, c.in)
			got, err := io.ReadAll(conn)
			if !strings.HasPrefix(string(got), c.want) {
				t.Errorf("got %q %v", got, err)
			}
		})
	}
}

func TestInlineCommandsWork(t *testing.T) {
	s, _ := start(t, Config{})
	c := raw(t, s)
	_, _ = io.WriteString(c, "\r\n  incr   3 \nPING\r\nquit\r\nINCR 3\r\n")
	got, err := io.ReadAll(c)
	if string(got) != ":1\r\n+PONG\r\n+OK\r\n" {
		t.Errorf("%q %v", got, err)
	}
}

func TestEndlessInputIsNotBuffered(t *testing.T) {
	testenv.Slow(t)
	s, _ := start(t, Config{})
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	arg := append([]byte("$1000\r\n"), append(bytes.Repeat([]byte{'x'}, 1000), '\r', '\n')...)
	for range 10 {
		c := raw(t, s)
		// Shrink the send buffer. Otherwise the kernel buffers megabytes that the server never
		// read.
		_ = c.(*net.TCPConn).SetWriteBuffer(64 << 10)
		_, _ = io.WriteString(c, "*10000\r\n")
		sent := 0
		for range 10_000 {
			n, err := c.Write(arg)
			sent += n
			if err != nil {
				break
			}
		}
		if sent > 8<<20 {
			t.Errorf("the server took %d bytes of one command", sent)
		}
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if after.HeapAlloc > before.HeapAlloc+16<<20 {
		t.Errorf("the heap grew from %d to %d", before.HeapAlloc, after.HeapAlloc)
	}
}

func TestIncompleteCommandTimesOut(t *testing.T) {
	testenv.Slow(t)
	s, _ := start(t, Config{MaxWait: 100 * time.Millisecond})
	c := raw(t, s)
	_, _ = io.WriteString(c, "*2\r\n$4\r\nIN")
	if _, err := io.ReadAll(c); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("left open")
	}
	idle := raw(t, s)
	time.Sleep(300 * time.Millisecond)
	_, _ = io.WriteString(idle, "PING\r\n")
	if line, err := bufio.NewReader(idle).ReadString('\n'); line != "+PONG\r\n" {
		t.Errorf("an idle connection was cut off: %q %v", line, err)
	}
}

func TestConnectionsThatSendNothingDoNotLockOutActiveClients(t *testing.T) {
	s, _ := start(t, Config{MaxConns: 16})
	ping := func(what string, c net.Conn) {
		t.Helper()
		_, _ = io.WriteString(c, "PING\r\n")
		if got, err := bufio.NewReader(c).ReadString('\n'); got != "+PONG\r\n" {
			t.Errorf("%s: %q %v", what, got, err)
		}
	}
	client := raw(t, s)
	ping("a client", client)
	first := raw(t, s)
	for range 200 {
		raw(t, s)
	}
	ping("the client again", client)
	ping("a new one", raw(t, s))
	if got, err := io.ReadAll(first); len(got) > 0 || err != nil && !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the first that said nothing was not closed: %q %v", got, err)
	}
	if n := s.crowd.Len(); n > 16 {
		t.Errorf("%d connections are open", n)
	}
}

// FuzzReader checks that the parser returns the same commands however its input is split.
func FuzzReader(f *testing.F) {
	f.Add([]byte("*2\r\n$4\r\nINCR\r\n$1\r\n1\r\n"), 3)
	f.Add([]byte("PING a\r\n"), 1)
	f.Add([]byte("*1\r\n$0\r\n\r\n\r\n*0\r\nget  1\n"), 2)
	f.Fuzz(func(t *testing.T, b []byte, piece int) {
		whole, werr := parseAll(t, b, len(b))
		pieces, perr := parseAll(t, b, max(1, piece))
		if fmt.Sprint(whole) != fmt.Sprint(pieces) || fmt.Sprint(werr) != fmt.Sprint(perr) {
			t.Fatalf("whole: %q %v; in pieces of %d: %q %v", whole, werr, piece, pieces, perr)
		}
	})
}

func parseAll(t *testing.T, b []byte, piece int) (commands []string, err error) {
	var p parser
	var args [][]byte
	from := 0
	for to := 0; to < len(b); {
		to = min(len(b), to+piece)
		for from < to {
			var n int
			if args, n, err = p.next(b[from:to:to], args); err != nil {
				return commands, err
			}
			if n == 0 {
				break
			}
			from += n
			total := 0
			for _, a := range args {
				total += len(a)
			}
			if total > maxCommand || total > n || len(args) > maxArgs {
				t.Fatalf("%d arguments of %d bytes out of %d", len(args), total, n)
			}
			commands = append(commands, fmt.Sprintf("%q", args))
		}
	}
	return commands, nil
}

// The partial commands of all clients share one memory limit, even if the clients are authorized.
func TestTotalBufferMemoryOfClientsIsBounded(t *testing.T) {
	testenv.Slow(t)
	s, _ := start(t, Config{MaxWait: time.Minute}) // so that no partial command times out during the test
	part := []byte("*10001\r\n$4\r\nMGET\r\n" + strings.Repeat("$128\r\n"+strings.Repeat("k", 128)+"\r\n", 8000))
	refused := make(chan struct{}, 100)
	for range cap(refused) {
		c := raw(t, s)
		go func() {
			if line, _ := bufio.NewReader(c).ReadString('\n'); strings.Contains(line, "client buffers are full") {
				refused <- struct{}{}
			}
		}()
		if _, err := c.Write(part); err != nil {
			t.Fatal(err)
		}
		// A rejected client's memory is released immediately.
		testenv.EventuallySucceeds(t, 10*time.Second, func() error {
			if kept := s.bufferedBytes.Load(); kept > bufferedBytesMax {
				return fmt.Errorf("%d bytes are kept", kept)
			}
			return nil
		})
	}
	select {
	case <-refused:
	case <-time.After(10 * time.Second):
		t.Error("nobody was refused")
	}
	c := newClient(t, s, goredis.Options{})
	if err := c.Incr(context.Background(), "1").Err(); err != nil {
		t.Errorf("a client that sends whole commands: %v", err)
	}
}

func TestLongCommandsRequireAuthentication(t *testing.T) {
	s, _ := start(t, Config{Password: "secret"})
	c := raw(t, s)
	fmt.Fprintf(c, "*12\r\n$4\r\nMGET\r\n")
	if line, err := bufio.NewReader(c).ReadString('\n'); !strings.Contains(line, "unauthenticated") {
		t.Errorf("%q %v", line, err)
	}
	c = raw(t, s)
	fmt.Fprintf(c, "AUTH secret\r\n*12\r\n$4\r\nMGET\r\n")
	r := bufio.NewReader(c)
	if line, err := r.ReadString('\n'); line != "+OK\r\n" {
		t.Errorf("%q %v", line, err)
	}
	fmt.Fprint(c, strings.Repeat("$1\r\n1\r\n", 11))
	if line, err := r.ReadString('\n'); line != "*11\r\n" {
		t.Errorf("%q %v", line, err)
	}
}
