package rpc

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// setSuspectPause changes suspectPause until the test ends.
func setSuspectPause(t *testing.T, pause time.Duration) {
	original := suspectPause
	suspectPause = pause
	t.Cleanup(func() { suspectPause = original })
}

func TestServerClosesConnectionsThatFloodIt(t *testing.T) {
	testenv.Slow(t)
	// Disable the token bucket's refill. On a busy machine, the test might otherwise send too
	// slowly to exceed the rate limit.
	resets, idle := resetsAllowed, idleAllowed
	resetsAllowed.perSecond, idleAllowed.perSecond = 0, 0
	t.Cleanup(func() { resetsAllowed, idleAllowed = resets, idle })
	setSuspectPause(t, 0)
	f := start(t, Options{})
	const most = 200_000
	var b bytes.Buffer
	enc := hpack.NewEncoder(&b)
	enc.SetMaxDynamicTableSizeLimit(0)
	for _, f := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", "/seqsvr.v1.Seq/GetRoutes"}, {":authority", "x"}, {"content-type", "application/grpc"}} {
		if err := enc.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}); err != nil {
			t.Fatal(err)
		}
	}
	request := b.Bytes()
	for name, next := range map[string]func(h *h2, i int) error{
		"a header that never ends": func(h *h2, i int) error {
			if i == 0 {
				return h.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x00, 1, 'a', 1, 'b'}})
			}
			return h.WriteContinuation(1, false, bytes.Repeat([]byte{0x00, 1, 'a', 1, 'b'}, 3000))
		},
		"a header of empty frames": func(h *h2, i int) error {
			if i == 0 {
				return h.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0x00, 1, 'a', 1, 'b'}})
			}
			return h.WriteContinuation(1, false, nil)
		},
		"requests that are taken back": func(h *h2, i int) error {
			id := uint32(2*i + 1)
			return errors.Join(
				h.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: request, EndHeaders: true}),
				h.WriteData(id, true, grpcMessage(nil)), h.WriteRSTStream(id, http2.ErrCodeCancel),
			)
		},
		"data after the end of a request": func(h *h2, i int) error {
			if i == 0 {
				return h.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: request, EndHeaders: true, EndStream: true})
			}
			return h.WriteData(1, false, []byte{1})
		},
		"pings":          func(h *h2, _ int) error { return h.WritePing(false, [8]byte{}) },
		"settings":       func(h *h2, _ int) error { return h.WriteSettings() },
		"unknown frames": func(h *h2, _ int) error { return h.WriteRawFrame(77, 0, 0, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			before := heap()
			h := dialH2(t, f.addr)
			h.AllowIllegalWrites = true
			read := make(chan struct{})
			go func() { defer close(read); _, _ = io.Copy(io.Discard, h.c) }()
			n := 0
			for n < most && next(h, n) == nil {
				n++
			}
			if n == most {
				t.Errorf("%d frames were taken", n)
				h.c.Close()
			}
			<-read
			if after := heap(); after > before+16<<20 {
				t.Errorf("the heap grew from %d to %d", before, after)
			}
			serves(t, f.addr)
		})
	}
}

func TestModerateResetsAndPingsAreAllowed(t *testing.T) {
	f := start(t, Options{})
	h := dialH2(t, f.addr)
	h.AllowIllegalWrites = true
	for range resetsAllowed.first / 2 {
		id := h.open(t, "/seqsvr.v1.Seq/GetRoutes")
		if err := errors.Join(h.WriteRSTStream(id, http2.ErrCodeCancel), h.WritePing(true, [8]byte{})); err != nil {
			t.Fatal(err)
		}
	}
	id := h.open(t, "/seqsvr.v1.Seq/GetRoutes")
	if err := h.WriteData(id, true, grpcMessage(nil)); err != nil {
		t.Fatal(err)
	}
	for { // skip the frames of the streams that were reset
		fr, err := h.ReadFrame()
		if err != nil {
			t.Fatalf("the next call: %v", err)
		}
		if m, ok := fr.(*http2.MetaHeadersFrame); ok && m.StreamID == id && m.StreamEnded() {
			return
		}
	}
}

func TestClientMayCancelAllItsCallsInFlight(t *testing.T) {
	noRefill := resetsAllowed
	noRefill.perSecond = 0
	for _, completed := range []int{0, 10 * maxStreamsPerConn} {
		s := &http2Scan{unended: map[uint32]struct{}{}, active: func() {}, resets: noRefill.begin()}
		for i := range completed + maxStreamsPerConn {
			if err := s.frame(frameHeaders, flagEndHeaders|flagEndStream, uint32(2*i+1), 1); err != nil {
				t.Fatal(err)
			}
		}
		for i := range maxStreamsPerConn {
			if err := s.frame(frameReset, 0, uint32(2*(completed+i)+1), 4); err != nil {
				t.Errorf("after %d completed calls, cancellation %d: %v", completed, i+1, err)
				break
			}
		}
	}
}

func TestConcurrentCallsPerConnectionAreLimited(t *testing.T) {
	f := start(t, Options{})
	h := dialH2(t, f.addr)
	for range maxStreamsPerConn {
		h.open(t, "/seqsvr.v1.Seq/GetRoutes") // send no body, so that the call stays open
	}
	for range 10 {
		h.open(t, "/seqsvr.v1.Seq/GetRoutes")
	}
	refused := 0
	for refused < 10 {
		fr, err := h.ReadFrame()
		if err != nil {
			t.Fatalf("%d of 10 calls too many were refused: %v", refused, err)
		}
		if m, ok := fr.(*http2.MetaHeadersFrame); ok && m.StreamEnded() {
			refused++
		}
	}
	serves(t, f.addr)
}

func TestTokenBucketRefillsOverTime(t *testing.T) {
	p := allowance{first: 3, most: 3, perSecond: 100}.begin()
	for i := range 3 {
		if !p.spend(1) {
			t.Fatalf("the %d. of 3 was refused", i+1)
		}
	}
	p.since = time.Now()
	if p.spend(1) {
		t.Error("the fourth was allowed")
	}
	p.since = time.Now().Add(-time.Hour)
	for range 3 {
		if !p.spend(1) {
			t.Error("refused after an hour")
		}
	}
}

func TestHTTP2FloodDetectorParsesFramesSplitAcrossReads(t *testing.T) {
	var all bytes.Buffer
	h := http2.NewFramer(&all, nil)
	h.AllowIllegalWrites = true
	all.Write(make([]byte, prefaceRest))
	for range 5 {
		_ = h.WriteSettings(http2.Setting{ID: 1, Val: 1})
		_ = h.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: make([]byte, 300), EndHeaders: true})
		_ = h.WriteData(1, false, make([]byte, 1000))
		_ = h.WriteRSTStream(1, 0)
	}
	for _, size := range []int{1, 2, 7, 9, 10, 333, all.Len()} {
		active := 0
		s := &http2Scan{skip: prefaceRest, unended: map[uint32]struct{}{}, active: func() { active++ }, resets: allowance{first: 5, most: 9}.begin(), idle: allowance{first: 5 * settingsCost, most: 9 * settingsCost}.begin()}
		for b := all.Bytes(); len(b) > 0; {
			n := min(size, len(b))
			if err := s.scan(b[:n]); err != nil {
				t.Fatalf("in pieces of %d: %v", size, err)
			}
			b = b[n:]
		}
		if active != 10 || s.resets.left != 0 || s.idle.left != 0 {
			t.Errorf("in pieces of %d: %d requests and messages, %d resets and %d idle frames left", size, active, s.resets.left, s.idle.left)
		}
	}
}

func TestIdleConnectionsDoNotLockOutClients(t *testing.T) {
	f := start(t, Options{MaxConns: 40})
	busy := dialSeq(t, f.addr)
	call := func() {
		t.Helper()
		if _, err := busy.Alloc(timeout(t, 5*time.Second), &seqpb.AllocRequest{Uids: []uint64{1}}); err != nil {
			t.Fatalf("a client that works: %v", err)
		}
	}
	call()
	for i := range 300 {
		c := rawDial(t, f.addr)
		if i%2 == 0 {
			_, _ = io.WriteString(c, frames.Preface)
		} else {
			_, _ = io.WriteString(c, http2.ClientPreface+"\x00\x00\x00\x04\x00\x00\x00\x00\x00")
		}
	}
	call()
	serves(t, f.addr)
	if n := f.trans.crowd.Len(); n > 40 {
		t.Errorf("%d connections are open", n)
	}
}

// A flooding client must not be able to resume at once by reconnecting.
func TestReconnectAfterFloodIsDelayed(t *testing.T) {
	testenv.Slow(t)
	setSuspectPause(t, 300*time.Millisecond)
	guard := access.NewGuard()
	guard.Learn(access.Users{Version: 1, List: []access.User{{Name: "ann", Role: access.Admin}}})
	f := start(t, Options{Guard: guard})
	flood := func() (calls int, took time.Duration) {
		began, h := time.Now(), dialH2(t, f.addr)
		defer h.c.Close()
		for ; calls <= refusedCallsMax; calls++ {
			// Each call has its own deadline, so that a slow flood is not taken for one that was cut off.
			_ = h.c.SetDeadline(time.Now().Add(time.Minute))
			id := h.open(t, "/seqsvr.v1.Seq/GetRoutes")
			if h.WriteData(id, true, grpcMessage(nil)) != nil {
				break
			}
			for {
				fr, err := h.ReadFrame()
				if err != nil {
					return calls, took
				}
				if m, ok := fr.(*http2.MetaHeadersFrame); ok && m.StreamEnded() {
					break
				}
			}
			if calls == 0 {
				took = time.Since(began)
			}
		}
		return calls, took
	}
	if calls, _ := flood(); calls > refusedCallsMax {
		t.Errorf("%d calls in a row were refused, and the connection is open", calls)
	}
	if _, took := flood(); took < suspectPause {
		t.Errorf("the next connection was served after %v", took)
	}
}

func TestUnauthorizedConnectionsAreEvictedBeforeAuthorizedOnes(t *testing.T) {
	token, guard := access.NewToken(), access.NewGuard()
	guard.Learn(access.Users{Version: 1, List: []access.User{{Name: "ann", Role: access.Read, Token: access.HashToken(token)}}})
	f := start(t, Options{MaxConns: 40, Guard: guard})
	ann := dialH2(t, f.addr)
	ask := func(h *h2, extra ...string) string {
		t.Helper()
		id := h.open(t, "/seqsvr.v1.Seq/GetRoutes", extra...)
		if err := h.WriteData(id, true, grpcMessage(nil)); err != nil {
			t.Fatal(err)
		}
		code, _ := h.status(t, id)
		return code
	}
	if code := ask(ann, "authorization", "Bearer "+token); code != "0" {
		t.Fatalf("ann is refused: %s", code)
	}
	for range 60 {
		if code := ask(dialH2(t, f.addr)); code != "16" {
			t.Fatalf("a stranger was answered %q", code)
		}
	}
	if code := ask(ann, "authorization", "Bearer "+token); code != "0" {
		t.Errorf("ann is refused: %s", code)
	}
}

// A large request without a login is rejected as unauthorized, and its body is discarded.
func TestLargeRequestsRequireLogin(t *testing.T) {
	token, guard := access.NewToken(), access.NewGuard()
	guard.Learn(access.Users{Version: 1, List: []access.User{{Name: "ann", Role: access.Allocate, Token: access.HashToken(token)}}})
	f := start(t, Options{Guard: guard})
	c, err := frames.Dial(f.addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	shown := ""
	c.LogIn(func() string { return shown })
	ask := func() error {
		done := make(chan error, 1)
		c.StartAlloc(time.Now().Add(10*time.Second), &seqpb.AllocRequest{Uids: make([]uint64, 10_000)}, func(_ *seqpb.AllocReply, err error) { done <- err })
		return <-done
	}
	if err := ask(); status.CodeOf(err) != seqpb.Code_CODE_UNAUTHORIZED {
		t.Errorf("without a login: %v", err)
	}
	shown = token
	if err := ask(); err != nil {
		t.Errorf("on the same connection, with one: %v", err)
	}
}
