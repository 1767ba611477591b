package tcp

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func connected(t *testing.T) (raw net.Conn, peer *net.TCPConn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if peer, err = net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	if raw, err = (RawIOListener{ln}).Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close(); peer.Close() })
	return raw, peer
}

func TestRawIOTransfersMoreThanTheSocketBuffers(t *testing.T) {
	raw, peer := connected(t)
	sent := testenv.RandomBytes(1, 32<<20)
	go func() {
		io.CopyN(peer, peer, int64(len(sent)))
		peer.Close()
	}()
	written := make(chan error, 1)
	go func() {
		_, err := raw.Write(sent)
		written <- err
	}()
	got, err := io.ReadAll(raw)
	if err = errors.Join(err, <-written); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes came back, or they differ: %v", len(got), len(sent), err)
	}
}

func TestRawIOReturnsTheErrorsOfPackageNet(t *testing.T) {
	raw, peer := connected(t)
	expect := func(op string, call func([]byte) (int, error), want error) {
		t.Helper()
		_, err := call(make([]byte, 1))
		if got, ok := errors.AsType[*net.OpError](err); !ok || got.Op != op || !errors.Is(err, want) || got.Timeout() != (want == os.ErrDeadlineExceeded) {
			t.Errorf("%s: %v, want %v", op, err, want)
		}
	}
	if n, err := raw.Read(nil); n != 0 || err != nil {
		t.Errorf("empty read: %d, %v", n, err)
	}
	raw.SetDeadline(time.Now().Add(10 * time.Millisecond))
	expect("read", raw.Read, os.ErrDeadlineExceeded)
	expect("write", raw.Write, os.ErrDeadlineExceeded)
	raw.SetDeadline(time.Time{})
	peer.SetLinger(0)
	peer.Close()
	expect("read", raw.Read, syscall.ECONNRESET)
	expect("write", raw.Write, syscall.EPIPE)

	raw, _ = connected(t)
	time.AfterFunc(10*time.Millisecond, func() { raw.Close() })
	expect("read", raw.Read, net.ErrClosed)
}
