package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestAFloodOfJumpsIsSummarizedAndHidesNoOtherUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entries, reachable := make(chan *seqpb.Event, 100), time.Now().Add(time.Minute)
		a := startJumpAuditor(func(_ context.Context, e *seqpb.Event) error {
			if time.Now().Before(reachable) {
				return errors.New("no leader")
			}
			entries <- e
			return nil
		}, zap.NewNop())
		defer a.Close()
		for i := range terms.Seq(1000) {
			a.Note(dispatch.Jump{Caller: access.Caller{User: "app"}, Count: 1, To: 1 + i%500})
		}
		a.Note(dispatch.Jump{Caller: access.Caller{User: "ops"}, Count: 1, From: 57, To: 900})
		time.Sleep(3 * refill)

		if len(entries) != burst+2 {
			t.Fatalf("%d entries", len(entries))
		}
		for range burst {
			<-entries
		}
		for _, want := range []string{"ops: from 57 to 900", "app: from 0 to 500, the largest of 980"} {
			if e := <-entries; e.User+": "+e.Detail != want {
				t.Errorf("got %+v, want %s", e, want)
			}
		}
	})
}
