package client_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestReplacingExpiredRequestIDsEndsAtTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.Spaces[0].Exact = true
		f.nodes["a:1"].fail = func(string) seqpb.Code { return seqpb.Code_CODE_REQUEST_ID_EXPIRED }
		if _, err := dial(t, f).Alloc(t.Context(), client.UID(1)); !errors.Is(err, client.ErrBusy) {
			t.Error(err)
		}
	})
}

func TestExpiredRequestIDIsReplacedOnlyIfNoAttemptCanHaveAllocated(t *testing.T) {
	for name, c := range map[string]struct {
		// codes are the node's answers to the attempts, after which it allocates.
		codes    []seqpb.Code
		options  []client.CallOption
		want     error
		attempts int
	}{
		"never sent before": {codes: []seqpb.Code{seqpb.Code_CODE_BUSY, seqpb.Code_CODE_REQUEST_ID_EXPIRED}, attempts: 3},
		"after a lost reply": {
			codes: []seqpb.Code{seqpb.Code_CODE_UNKNOWN_RESULT, seqpb.Code_CODE_REQUEST_ID_EXPIRED},
			want:  client.ErrUnknownResult, attempts: 2,
		},
		"given by the caller": {
			codes: []seqpb.Code{seqpb.Code_CODE_REQUEST_ID_EXPIRED}, options: []client.CallOption{client.WithRequestID([16]byte{1})},
			want: client.ErrRequestIDExpired, attempts: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake("a:1")
				f.Spaces[0].Exact = true
				n := f.nodes["a:1"]
				n.fail = func(string) seqpb.Code {
					if n.arrivals > len(c.codes) {
						return seqpb.Code_CODE_OK
					}
					return c.codes[n.arrivals-1]
				}
				began := time.Now()
				_, err := dial(t, f).Alloc(t.Context(), client.UID(1), c.options...)
				if !errors.Is(err, c.want) || n.arrivals != c.attempts || time.Since(began) > time.Second {
					t.Errorf("%d attempts in %v: %v", n.arrivals, time.Since(began), err)
				}
				if errors.Is(err, client.ErrRequestIDExpired) != (c.want != nil) {
					t.Errorf("the error does not say that a retry is useless: %v", err)
				}
				if replaced := !terms.SameRun([16]byte([]byte(n.requestIDs[0])), [16]byte([]byte(n.requestIDs[n.arrivals-1]))); replaced != (c.want == nil) {
					t.Errorf("the attempts had the IDs %x", n.requestIDs)
				}
			})
		})
	}
}
