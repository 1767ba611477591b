package rpc

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestShardManagementRPCsReachServerAndReturnReplies(t *testing.T) {
	f := start(t, Options{})
	c, err := Dialer{}.Sets(f.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	large := make([]byte, 1_000_000)
	rep, err := c.Command(timeout(t, 5*time.Second), &seqpb.SetCommandRequest{Command: large})
	if err != nil || len(rep.Outcome) != len(large) {
		t.Fatalf("%d bytes, %v", len(rep.GetOutcome()), err)
	}
	a, err := Dialer{}.Admin(f.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	m, err := a.SetMove(timeout(t, 5*time.Second), &seqpb.SetMoveRequest{From: "s1", To: "s2"})
	if err != nil || m.Move.GetFrom() != "s1" || m.Move.GetTo() != "s2" {
		t.Fatalf("%v, %v", m, err)
	}
}

func TestPeerServiceAcceptsLargeDeduplicationCache(t *testing.T) {
	f := start(t, Options{})
	c, err := Dialer{}.Peer(f.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	rep, err := c.TakeWindow(timeout(t, 5*time.Second), &seqpb.TakeWindowRequest{Parts: []*seqpb.WindowPart{{Window: make([]byte, 1_000_000)}}})
	if err != nil || rep.Refusal.GetMessage() != "1000000" {
		t.Fatalf("%v %v", rep, err)
	}
}

func TestServicesShareOnePort(t *testing.T) {
	f := start(t, Options{})
	ctx := timeout(t, 5*time.Second)
	r, err := dialSeq(t, f.addr).Alloc(ctx, &seqpb.AllocRequest{Uids: []uint64{1, 2}})
	if err != nil || len(r.First) != 2 {
		t.Fatalf("alloc: %v %v", r, err)
	}
	st, err := Dialer{}.Store(f.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	x, err := st.Founding(ctx, &seqpb.FoundingRequest{})
	if err != nil || x.Set != "s1" {
		t.Fatalf("founding: %v %v", x, err)
	}
}

func TestClientReceivesServerErrorCode(t *testing.T) {
	overEach(t, testErrorsKeepTheirCode)
}

func testErrorsKeepTheirCode(t *testing.T, dial func(*testing.T, string) caller) {
	f := start(t, Options{})
	c := dial(t, f.addr)
	for space, want := range map[string]struct {
		code     seqpb.Code
		answered bool
		text     string
	}{
		"refused":   {seqpb.Code_CODE_INVALID_ARGUMENT, true, "count 0: want 1 or more"},
		"busy":      {seqpb.Code_CODE_BUSY, true, "the queue is full: try later"},
		"not-ready": {seqpb.Code_CODE_NOT_READY, true, "no lease yet"},
		"plain":     {seqpb.Code_CODE_UNKNOWN_RESULT, false, "something else"},
		"panic":     {seqpb.Code_CODE_UNKNOWN_RESULT, false, "the handler panicked; the server's log has the stack"},
	} {
		_, err := c.Alloc(timeout(t, 5*time.Second), &seqpb.AllocRequest{Space: space})
		var e *Error
		if !errors.As(err, &e) {
			t.Fatalf("%s: %v", space, err)
		}
		if e.Code != want.code || e.Answered != want.answered || e.Text != want.text || e.NotSent {
			t.Errorf("%s: got %+v", space, e)
		}
	}
}

func TestEveryErrorCodeRoundTripsThroughGRPCStatus(t *testing.T) {
	for v, name := range seqpb.Code_name {
		c := seqpb.Code(v)
		if c == seqpb.Code_CODE_OK {
			continue
		}
		got, text, ok := failure(encodeStatus(status.Refusef(c, "why: because"))).Ours()
		if !ok || got != c || text != "why: because" {
			t.Errorf("%s: got %v %q %v", name, got, text, ok)
		}
	}
}

func TestDeadlineReachesTheHandler(t *testing.T) {
	overEach(t, testDeadlineReachesTheHandler)
}

func testDeadlineReachesTheHandler(t *testing.T, dial func(*testing.T, string) caller) {
	f := start(t, Options{})
	r, err := dial(t, f.addr).Alloc(timeout(t, 3*time.Second), &seqpb.AllocRequest{Space: "deadline"})
	if err != nil || r.MapVersion < 2000 || r.MapVersion > 3000 {
		t.Fatalf("%v %v", r, err)
	}
}

func TestTimedOutCallHasUnknownOutcome(t *testing.T) {
	overEach(t, testTimedOutCallHasUnknownOutcome)
}

func testTimedOutCallHasUnknownOutcome(t *testing.T, dial func(*testing.T, string) caller) {
	f := start(t, Options{})
	c := dial(t, f.addr)
	var err error
	// On a busy machine, a short call may end before it is sent.
	for limit := 50 * time.Millisecond; limit < 10*time.Second; limit *= 2 {
		if _, err = c.Alloc(timeout(t, limit), &seqpb.AllocRequest{Space: "wait"}); !NotSent(err) {
			break
		}
	}
	var e *Error
	if !errors.As(err, &e) || e.NotSent || e.Answered || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("%#v", err)
	}
}

// lateTimer is a context whose timer has not fired yet at its deadline.
type lateTimer struct {
	context.Context
	deadline time.Time
}

func (c lateTimer) Deadline() (time.Time, bool) { return c.deadline, true }

func TestDeadlineThatTheServerNoticesFirstIsReportedAsSuch(t *testing.T) {
	c := dialSeq(t, start(t, Options{}).addr)
	ctx := lateTimer{timeout(t, time.Minute), time.Now().Add(50 * time.Millisecond)}
	if _, err := c.Alloc(ctx, &seqpb.AllocRequest{Space: "wait"}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%#v", err)
	}
}

func TestConnectionRefusedIsReportedAsNotSent(t *testing.T) {
	overEach(t, testConnectionRefusedIsReportedAsNotSent)
}

func testConnectionRefusedIsReportedAsNotSent(t *testing.T, dial func(*testing.T, string) caller) {
	f := start(t, Options{})
	if err := f.Stop(timeout(t, time.Second)); err != nil {
		t.Fatal(err)
	}
	_, err := dial(t, f.addr).Alloc(timeout(t, 5*time.Second), &seqpb.AllocRequest{})
	if !NotSent(err) {
		t.Fatalf("%v", err)
	}
	if !strings.Contains(err.Error(), "connection refused") {
		t.Errorf("unclear: %v", err)
	}
}

func TestGeneratedMessagesDoNotAliasTheBuffer(t *testing.T) {
	b, err := (&seqpb.AllocRequest{
		Space: "conv", Names: []string{"si_1001_1002"}, RequestIds: [][]byte{[]byte("0123456789abcdef")},
	}).Marshal(nil)
	if err != nil {
		t.Fatal(err)
	}
	var q seqpb.AllocRequest
	if err := q.Unmarshal(b); err != nil {
		t.Fatal(err)
	}
	for i := range b {
		b[i] = 0xff
	}
	if q.Space != "conv" || q.Names[0] != "si_1001_1002" || string(q.RequestIds[0]) != "0123456789abcdef" {
		t.Fatalf("the message changed with the buffer: %v", &q)
	}
}
