package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/fake"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestAKeyThatIsBeingReservedIsRetriedAtOnceAFewTimes(t *testing.T) {
	for refusals, backsOff := range map[int]bool{4: false, 5: true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake("a:1")
			f.Fails = func(*fake.Node, string, *seqpb.Failure) *seqpb.Failure {
				if refusals--; refusals < 0 {
					return nil
				}
				return &seqpb.Failure{Code: seqpb.Code_CODE_BUSY, Reserving: true}
			}
			c, start := dial(t, f), time.Now()
			if r, err := c.Alloc(t.Context(), client.UID(1)); err != nil || r.First != 1 || time.Since(start) > 0 != backsOff {
				t.Errorf("got %d, %v after %v; backoff expected: %v", r.First, err, time.Since(start), backsOff)
			}
		})
	}
}
