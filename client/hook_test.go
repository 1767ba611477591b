package client_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type hookKey struct{}

// hooked records the events of the calls whose context has hookKey.
type hooked struct {
	mu     sync.Mutex
	events []client.CallEvent
}

func dialHooked(t *testing.T, f *fakeCluster, opts ...client.Option) (*client.Client, *hooked, context.Context) {
	h := &hooked{}
	c := dial(t, f, append(opts, client.WithOnCall(func(ctx context.Context, e client.CallEvent) {
		h.mu.Lock()
		defer h.mu.Unlock()
		if ctx.Value(hookKey{}) != nil {
			h.events = append(h.events, e)
		}
	}))...)
	return c, h, context.WithValue(t.Context(), hookKey{}, true)
}

func (h *hooked) only(t *testing.T) (e client.CallEvent) {
	t.Helper()
	if len(h.events) != 1 {
		t.Fatalf("want one event, got %+v", h.events)
	}
	e, h.events = h.events[0], nil
	return e
}

func TestHookRunsOnceForEachKindOfCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, h, ctx := dialHooked(t, newFake("a:1"))
		key := client.UID(1)
		for _, call := range []struct {
			operation string
			keys      int
			run       func() (any, error)
		}{
			{"alloc", 1, func() (any, error) { return c.Alloc(ctx, key) }},
			{"alloc", 2, func() (any, error) { return c.AllocMany(ctx, []client.Request{{Key: key, N: 1}, {Key: key, N: 1}}) }},
			{"current", 1, func() (any, error) { return c.Current(ctx, key) }},
			{"current", 2, func() (any, error) { return c.CurrentMany(ctx, []client.Key{key, key}) }},
			{"diff", 1, func() (any, error) { return c.Diff(ctx, []client.Mark{{Key: key}}) }},
			{"gaps", 1, func() (any, error) { return c.Gaps(ctx, key) }},
			{"advance", 1, func() (any, error) { return c.Advance(ctx, key, 9) }}, // The fake never confirms it.
		} {
			_, err := call.run()
			e := h.only(t)
			if e.Operation != call.operation || e.Keys != call.keys || e.Space != "uid" || e.Node != "a:1" || (err == nil) != (e.Attempts == 1) || !errors.Is(e.Err, err) {
				t.Errorf("%s: got %+v after %v", call.operation, e, err)
			}
		}
		_, _ = c.AllocN(ctx, key, 0)
		if e := h.only(t); !errors.Is(e.Err, client.ErrInvalidArgument) || e.Attempts != 0 || e.Node != "" {
			t.Errorf("an invalid call: %+v", e)
		}
		_, _ = c.AllocMany(ctx, nil)
		h.only(t)
	})
}

func TestHookSeparatesTheQueueFromTheNodesTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c, h, ctx := dialHooked(t, f, client.WithInFlight(1))
		f.change(func() { f.nodes["a:1"].latency, f.nodes["a:1"].tookMs = 100*time.Millisecond, 70 })
		go func() { _, _ = c.Alloc(t.Context(), client.UID(1)) }()
		synctest.Wait()
		succeeds(c.Alloc(ctx, client.UID(2)))(t)
		if e := h.only(t); e.Duration != 200*time.Millisecond || e.Queued != 100*time.Millisecond || e.NodeTime != 70*time.Millisecond {
			t.Errorf("behind another call: %+v", e)
		}

		refusals := 2
		f.change(func() {
			f.nodes["a:1"].tookMs = 0
			f.nodes["a:1"].fail = func(string) seqpb.Code {
				if refusals--; refusals >= 0 {
					return seqpb.Code_CODE_NOT_READY
				}
				return seqpb.Code_CODE_OK
			}
		})
		succeeds(c.Alloc(ctx, client.UID(2)))(t)
		if e := h.only(t); e.Attempts != 3 || e.Queued != 0 || e.NodeTime != 0 {
			t.Errorf("after two refusals: %+v", e)
		}
	})
}

func TestHookCountsTheAttemptsThatALateReplyOvertakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.change(func() {
			f.Spaces[0].Exact = true
			f.Push()
		})
		c, h, ctx := dialHooked(t, f)
		succeeds(c.Alloc(t.Context(), client.UID(99)))(t)
		f.change(func() { f.nodes["a:1"].latency = 600 * time.Millisecond })
		before := f.arrivals()
		succeeds(c.Alloc(ctx, client.UID(1)))(t)
		if e, sent := h.only(t), f.arrivals()-before; sent < 2 || e.Attempts != sent {
			t.Errorf("the key was sent %d times: %+v", sent, e)
		}
	})
}

func TestTimeoutSaysWhereTheTimeWent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c, h, ctx := dialHooked(t, f, client.WithInFlight(1), client.WithBudget(time.Second))
		defer close(f.block("a:1"))
		first := make(chan error)
		go func() {
			_, err := c.Alloc(t.Context(), client.UID(1))
			first <- err
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		defer cancel()
		_, queued := c.Alloc(ctx, client.UID(2))
		if e := h.only(t); e.Attempts != 0 || e.Node != "" || e.Queued != e.Duration {
			t.Errorf("a call that was never sent: %+v", e)
		}
		for want, err := range map[string]error{
			"(300 ms in the client's queue; nothing was sent)":               queued,
			"(0 ms in the client's queue, then 1000 ms in 1 attempt at a:1)": <-first,
		} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	})
}
