package frames

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func pair(t *testing.T) (ours, theirs net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ours = rawDial(t, ln.Addr().String())
	if theirs, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { theirs.Close() })
	return ours, theirs
}

func TestWritesUnderTLSDoNotWaitForThePeer(t *testing.T) {
	ours, theirs := pair(t)
	u := &tlsBaseConn{Conn: ours}
	u.start()
	var want []byte
	write := func(b byte) {
		piece := bytes.Repeat([]byte{b}, 1<<20)
		want = append(want, piece...)
		if n, err := u.Write(piece); n != len(piece) || err != nil { // a blocking write would hang, because the peer is not reading
			t.Fatal(n, err)
		}
	}
	for i := range byte(16) {
		write(i)
	}
	if !u.hasPending() {
		t.Fatal("the kernel took it all")
	}
	var wg sync.WaitGroup
	got := make([]byte, 20<<20)
	wg.Go(func() {
		if _, err := io.ReadFull(theirs, got); err != nil {
			t.Error(err)
		}
	})
	finished := make(chan error, 1)
	go func() { finished <- u.finish() }()
	for i := range byte(4) {
		write(100 + i)
	}
	if err := errors.Join(<-finished, u.finish()); err != nil {
		t.Fatal(err)
	}
	wg.Wait()
	if !bytes.Equal(got, want) {
		t.Error("what arrived is not what was written")
	}
}

// deadlineRecorder records the write deadline. It hides the socket, so that every write takes the
// blocking path.
type deadlineRecorder struct {
	net.Conn
	mu sync.Mutex
	by time.Time
}

func (d *deadlineRecorder) SetWriteDeadline(by time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.by = by
	return d.Conn.SetWriteDeadline(by)
}

func TestWriteDeadlineIsClearedAfterBlockingWrite(t *testing.T) {
	s, _ := startServer(t, ServiceOptions{})
	d := &deadlineRecorder{Conn: rawDial(t, s.addr)}
	c := DialBy(func() (net.Conn, error) { return d, nil })
	defer c.Close()
	ctx := timeout(t, 5*time.Second)
	if _, err := alloc(ctx, c, &seqpb.AllocRequest{Uids: []uint64{1}}); err != nil {
		t.Fatal(err)
	}
	for {
		d.mu.Lock()
		by := d.by
		d.mu.Unlock()
		if by.IsZero() {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("writes fail from %v on", by)
		case <-time.After(time.Millisecond):
		}
	}
}
