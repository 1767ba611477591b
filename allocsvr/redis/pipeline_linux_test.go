package redis

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/connlimit"
)

// scriptedConn is a connection in memory. A read never waits, and a write always succeeds.
type scriptedConn struct {
	net.Conn
	in, out                     bytes.Buffer
	writes, largestWrite        int
	readDeadline, writeDeadline time.Time
}

func (c *scriptedConn) Read(b []byte) (int, error) { return c.in.Read(b) }

func (c *scriptedConn) Write(b []byte) (int, error) {
	c.writes++
	c.largestWrite = max(c.largestWrite, len(b))
	return c.out.Write(b)
}

func (c *scriptedConn) SetReadDeadline(t time.Time) error  { c.readDeadline = t; return nil }
func (c *scriptedConn) SetWriteDeadline(t time.Time) error { c.writeDeadline = t; return nil }
func (c *scriptedConn) CloseWrite() error                  { return nil }
func (c *scriptedConn) RemoteAddr() net.Addr               { return &net.TCPAddr{} }

// manualStream is a stream that runs on the test's goroutine.
type manualStream struct {
	*testing.T
	f    *stream
	conn *scriptedConn
	open bool
}

func newManualStream(t *testing.T, local dispatch.Local) *manualStream {
	t.Helper()
	s := &Server{
		crowd: connlimit.New(connlimit.Limits{All: 1, Strangers: 1}, zap.NewNop()),
		cfg: Config{
			Spaces: terms.DefaultSpaces, MaxWait: time.Minute, CallTimeout: time.Second, Logger: zap.NewNop(), linger: time.Minute,
		},
	}
	s.cfg.Pipeline = pipelineOf(s.cfg, local, fakeForward{})
	s.serving, s.ctx = t.Context(), t.Context()
	conn := &scriptedConn{}
	f := newStream(conn, client{s: s, authed: true, resp: 2})
	t.Cleanup(f.guest.Leave)
	return &manualStream{t, f, conn, true}
}

// send returns when the stream has read and answered the input.
func (h *manualStream) send(b []byte) {
	h.conn.in.Write(b)
	for h.open && h.conn.in.Len() > 0 {
		h.open = h.f.step()
	}
}

// want checks and removes the replies so far.
func (h *manualStream) want(want string) {
	h.Helper()
	if got := h.conn.out.String(); got != want {
		h.Fatalf("got %q, want %q", got, want)
	}
	h.conn.out.Reset()
}

// mixedCommands covers immediate, blocking, forwarded and rejected commands, in both array and
// inline syntax.
const mixedCommands = "*2\r\n$4\r\nINCR\r\n$1\r\n1\r\n" + "*2\r\n$4\r\nINCR\r\n$3\r\n650\r\n" + "INCR 5000\r\n" + "\r\n" + "*0\r\n" +
	"*3\r\n$6\r\nINCRBY\r\n$3\r\n650\r\n$2\r\n10\r\n" + "INCRBY 1 x\r\n" + "*4\r\n$4\r\nMGET\r\n$1\r\n1\r\n$4\r\n5000\r\n$3\r\n650\r\n" +
	"GET 650\r\n" + "FOO\r\n" + "*2\r\n$4\r\nECHO\r\n$3\r\n\r\n*\r\n" + "incr 650\r\nPING\r\n"

const mixedReplies = ":1\r\n:1\r\n:1000001\r\n:11\r\n-ERR value is not an integer or out of range\r\n" +
	"*3\r\n$1\r\n1\r\n$2\r\n77\r\n$2\r\n11\r\n$2\r\n11\r\n-ERR unknown command 'FOO'\r\n$3\r\n\r\n*\r\n:12\r\n+PONG\r\n"

func TestCommandsSplitAtAnyByteAreAnswered(t *testing.T) {
	for at := 1; at < len(mixedCommands); at++ {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			h := newManualStream(t, newCounters())
			h.send([]byte(mixedCommands[:at]))
			h.send([]byte(mixedCommands[at:]))
			h.want(mixedReplies)
			if len(h.f.partial) != 0 || !h.conn.readDeadline.IsZero() {
				t.Errorf("%q is left, until %v", h.f.partial, h.conn.readDeadline)
			}
		})
	}
	t.Run("byte by byte", func(t *testing.T) {
		h := newManualStream(t, newCounters())
		for i := range len(mixedCommands) {
			h.send([]byte{mixedCommands[i]})
		}
		h.want(mixedReplies)
	})
}

// countedForward records the batch size of each Alloc call.
type countedForward struct {
	fakeForward
	mu   sync.Mutex
	runs []int
}

func (f *countedForward) Alloc(ctx context.Context, items []*dispatch.Item) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.runs = append(f.runs, len(items))
	return f.fakeForward.Alloc(ctx, items)
}

func TestPipelinedCommandsThatBlockOrAreForwardedRunInBatches(t *testing.T) {
	f := &countedForward{}
	l := newCounters()
	s := startWith(t, Config{}, l, f)
	c := raw(t, s)
	var in, want strings.Builder
	for i := range 32 {
		switch i % 4 {
		case 0:
			in.WriteString("INCR 1\r\n")
			fmt.Fprintf(&want, ":%d\r\n", i/4+1)
		case 1:
			fmt.Fprintf(&in, "INCR %d\r\n", 601+i)
			want.WriteString(":1\r\n")
		default:
			fmt.Fprintf(&in, "INCR %d\r\n", 5000+i)
			want.WriteString(":1000001\r\n")
		}
	}
	_, _ = io.WriteString(c, in.String()+"QUIT\r\n")
	got, err := io.ReadAll(c)
	if string(got) != want.String()+"+OK\r\n" {
		t.Errorf("%q %v", got, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	if fmt.Sprint(l.runs, l.late, f.runs) != "[32] [8] [16]" {
		t.Errorf("allocated in runs of %v, waited in %v, forwarded %v", l.runs, l.late, f.runs)
	}
}

// The replies to random pipelines are compared with a simple model.
func TestRandomPipelinesAreAnsweredInOrder(t *testing.T) {
	testenv.Slow(t)
	s, _ := start(t, Config{})
	var wg sync.WaitGroup
	for client := range 4 {
		wg.Go(func() {
			rng := testenv.Rand(7, uint64(client))
			c := raw(t, s)
			r := bufio.NewReader(c)
			last := map[int]int{}
			key := func() int { return 600*rng.IntN(2) + 10 + 10*client + rng.IntN(3) }
			value := func(k int) string {
				if last[k] == 0 {
					return "$-1\r\n"
				}
				return fmt.Sprintf("$%d\r\n%d\r\n", len(fmt.Sprint(last[k])), last[k])
			}
			for range 200 {
				var in, want bytes.Buffer
				for range 1 + rng.IntN(200) {
					k := key()
					switch rng.IntN(12) {
					case 0:
						fmt.Fprintf(&in, "INCR %d\r\n", 5000+k)
						want.WriteString(":1000001\r\n")
					case 1:
						fmt.Fprintf(&in, "GET %d\r\n", k)
						want.WriteString(value(k))
					case 2:
						fmt.Fprintf(&in, "MGET %d 6000 %d\r\n", k, k+1)
						want.WriteString("*3\r\n" + value(k) + "$2\r\n77\r\n" + value(k+1))
					case 3:
						in.WriteString("INCR 1 2\r\n")
						want.WriteString("-ERR wrong number of arguments for 'incr' command\r\n")
					case 4:
						in.WriteString("PING\r\n")
						want.WriteString("+PONG\r\n")
					case 5:
						fmt.Fprintf(&in, "*3\r\n$6\r\nINCRBY\r\n$%d\r\n%d\r\n$1\r\n7\r\n", len(fmt.Sprint(k)), k)
						last[k] += 7
						fmt.Fprintf(&want, ":%d\r\n", last[k])
					default:
						fmt.Fprintf(&in, "INCR %d\r\n", k)
						last[k]++
						fmt.Fprintf(&want, ":%d\r\n", last[k])
					}
				}
				for in.Len() > 0 {
					_, _ = c.Write(in.Next(1 + rng.IntN(500)))
				}
				got := make([]byte, want.Len())
				if _, err := io.ReadFull(r, got); err != nil || !bytes.Equal(got, want.Bytes()) {
					t.Errorf("got %q %v, want %q", got, err, want.Bytes())
					return
				}
			}
		})
	}
	wg.Wait()
}

func TestPeerCanDisconnectWhileCommandIsBlocked(t *testing.T) {
	for name, leave := range map[string]func(*net.TCPConn) error{
		"closes": (*net.TCPConn).Close,
		"resets": func(c *net.TCPConn) error { _ = c.SetLinger(0); return c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			s, l := start(t, Config{})
			c := raw(t, s)
			_, _ = io.WriteString(c, "INCR 667\r\nINCR 1\r\n")
			<-l.entered
			_ = leave(c.(*net.TCPConn))
			awaitConns(t, s, 1) // the connection stays open while its command is in flight
			close(l.block)
			awaitConns(t, s, 0)
		})
	}
	t.Run("sends no more", func(t *testing.T) {
		s, l := start(t, Config{})
		c := raw(t, s)
		_, _ = io.WriteString(c, "INCR 667\r\nINCR 1\r\nINC")
		<-l.entered
		_ = c.(*net.TCPConn).CloseWrite()
		close(l.block)
		if got, err := io.ReadAll(c); string(got) != ":1\r\n:1\r\n" || err != nil {
			t.Errorf("%q %v", got, err)
		}
		awaitConns(t, s, 0)
	})
}

// Commands sent before EOF are answered, even if they do not fit in one read.
func TestHalfClosedPeerGetsItsReplies(t *testing.T) {
	s, _ := start(t, Config{})
	c := raw(t, s)
	const n = 20_000
	go func() {
		_, _ = io.WriteString(c, strings.Repeat("INCR 1\r\n", n))
		_ = c.(*net.TCPConn).CloseWrite()
	}()
	got, err := io.ReadAll(c)
	if !strings.HasSuffix(string(got), fmt.Sprintf("\r\n:%d\r\n", n)) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// The stream reads nothing while a write waits, so this bounds the memory of a peer that does not read.
func TestRepliesAreWrittenInBoundedPieces(t *testing.T) {
	h := newManualStream(t, newCounters())
	const commands, infoMax = 5000, 1000
	h.send([]byte(strings.Repeat("INFO\r\n", commands)))
	if n := h.conn.largestWrite; n > unsentMax+infoMax {
		t.Errorf("%d bytes are kept for a peer that does not read", n)
	}
	if h.conn.writeDeadline.IsZero() {
		t.Error("it may do so for ever")
	}
	if n := bytes.Count(h.conn.out.Bytes(), []byte("# Server")); n != commands {
		t.Errorf("%d replies to %d commands", n, commands)
	}
}

func TestPeerThatDoesNotReadRepliesIsDisconnected(t *testing.T) {
	s, _ := start(t, Config{MaxWait: 100 * time.Millisecond})
	c := raw(t, s)
	in := []byte(strings.Repeat("INFO\r\n", 1000))
	for {
		if _, err := c.Write(in); err != nil {
			if os.IsTimeout(err) {
				t.Fatal("left open")
			}
			break
		}
	}
	awaitConns(t, s, 0)
}

func TestConnectionChurnLeaksNoDescriptors(t *testing.T) {
	testenv.Slow(t)
	s, _ := start(t, Config{})
	fds := func() int {
		e, err := os.ReadDir("/proc/self/fd")
		if err != nil {
			t.Skip(err)
		}
		return len(e)
	}
	before := fds()
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for j := range 250 {
				c, err := net.Dial("tcp", s.Addr().String())
				if err != nil {
					t.Error(err)
					return
				}
				_ = c.SetDeadline(time.Now().Add(10 * time.Second))
				switch j % 6 {
				case 0: // the client sends nothing
				case 5: // the client sends an invalid command and does not read the error
					_, _ = io.WriteString(c, "*999999\r\n$4\r\nMGET\r\n")
				case 1:
					_, _ = io.WriteString(c, "*2\r\n$4\r\nIN")
				case 2: // the client does not read the replies
					_, _ = io.WriteString(c, "INCR 601\r\nINCR 5000\r\n")
				default:
					_, _ = io.WriteString(c, "INCR 602\r\nPING\r\n")
					r := bufio.NewReader(c)
					a, _ := r.ReadString('\n')
					if b, err := r.ReadString('\n'); a[0] != ':' || b != "+PONG\r\n" {
						t.Errorf("client %d: %q %q %v", i, a, b, err)
					}
				}
				c.Close()
			}
		})
	}
	wg.Wait()
	awaitConns(t, s, 0)
	if after := fds(); after > before {
		t.Errorf("%d descriptors, %d before", after, before)
	}
}

func TestShutdownAnswersCommandsQueuedBehindBlockedCommand(t *testing.T) {
	s, l := start(t, Config{})
	c := raw(t, s)
	_, _ = io.WriteString(c, "INCR 667\r\nINCR 1\r\nGET 650\r\nPING\r\n")
	<-l.entered
	stopped := make(chan error, 1)
	go func() { stopped <- s.Stop(context.Background()) }()
	<-s.accepting
	close(l.block)
	if got, err := io.ReadAll(c); string(got) != ":1\r\n:1\r\n$-1\r\n+PONG\r\n" || err != nil {
		t.Errorf("%q %v", got, err)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

// warmLocal is a fake Local that never blocks and allocates no memory.
type warmLocal struct {
	dispatch.Local
	last terms.Seq
}

func (s *warmLocal) Alloc(r *dispatch.Request) error   { return s.answer(r, true) }
func (s *warmLocal) Current(r *dispatch.Request) error { return s.answer(r, false) }

func (s *warmLocal) answer(r *dispatch.Request, allocates bool) error {
	for i := range r.Items {
		it := &r.Items[i]
		if !it.Pending() {
			continue
		}
		if r.CanWait() {
			panic("it need not wait")
		}
		if allocates {
			s.last += terms.Seq(it.N)
		}
		it.Value = s.last
		it.Finish(nil)
	}
	return nil
}

func TestPacketServedFromMemoryNeedsOneWriteAndNoHeapAllocation(t *testing.T) {
	const name = "a_name_of_more_than_thirty_two_bytes"
	spaces := terms.DefaultSpaces()
	for title, in := range map[string]string{
		"one INCR":    "*2\r\n$4\r\nINCR\r\n$2\r\n42\r\n",
		"16 INCR":     strings.Repeat("*2\r\n$4\r\nINCR\r\n$2\r\n42\r\n", 16),
		"300 INCR":    strings.Repeat("INCR 42\r\n", 300),
		"other warm":  "INCRBY 42 7\r\nGET 42\r\nMGET 1 2 3 4 5 6 7 8\r\nPING\r\nPING x\r\nECHO x\r\nSELECT 0\r\n",
		"long names":  "SELECT 1\r\nINCR " + name + "\r\nGET " + name + "\r\nSELECT 0\r\n",
		"blank lines": "\r\n\r\n*0\r\nPING\r\n",
	} {
		t.Run(title, func(t *testing.T) {
			h := newManualStream(t, &warmLocal{last: 1 << 40})
			h.f.s.cfg.Spaces, h.f.s.cfg.Databases = func() []terms.Space { return spaces }, withDatabase1.Databases
			b := []byte(in)
			packet := func() {
				h.conn.out.Reset()
				h.send(b)
			}
			packet()
			before, runs := h.conn.writes, 0
			allocs := testing.AllocsPerRun(100, func() { packet(); runs++ })
			// The race detector makes sync.Pool drop items at random.
			if allocs != 0 && !testenv.Race {
				t.Errorf("%v allocations", allocs)
			}
			if n := h.conn.writes - before; n != runs {
				t.Errorf("%d writes for %d packets", n, runs)
			}
		})
	}
}
