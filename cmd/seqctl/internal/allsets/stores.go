package allsets

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Routes returns the route table of a node in --server, which needs no quorum.
func Routes(ctx context.Context, a *app.App) (*client.Table, error) {
	ctx, cancel := context.WithTimeout(ctx, min(a.Timeout, SetTimeout(a)))
	defer cancel()
	return a.Routes(ctx)
}

// AskStores directly queries the stores listed in the server's route table. It returns nil if it cannot
// get the table. silent[i] is nil if a store of rep.Sets[i] gave a status.
func AskStores(ctx context.Context, a *app.App) (rep *seqpb.StatusReply, silent []*Silence) {
	t, err := Routes(ctx, a)
	if err != nil {
		return nil, nil
	}
	silent = make([]*Silence, len(t.Sets))
	rep = &seqpb.StatusReply{Cluster: t.Cluster, ClusterId: t.ClusterID, MapVersion: t.Map.Version, Sets: make([]*seqpb.SetStatus, len(t.Sets))}
	var asked sync.WaitGroup
	for i, routes := range t.Sets {
		asked.Go(func() {
			set, silence := AskSet(ctx, a, &seqpb.SetSummary{Name: routes.Name, Stores: routes.Stores})
			if silence != nil {
				set, silent[i] = health.FromRoutes(routes), silence
			}
			if len(set.Ranges) == 0 && (silence != nil || set.Sections == 0) {
				// No store with data has answered. An empty list would say that the Set owns nothing.
				set.Ranges = health.Assigned(t, routes.Name)
			}
			rep.Sets[i] = set
		})
	}
	asked.Wait()
	return rep, silent
}

// SetTimeout bounds the wait for one Set, so that a dead Set does not block the status of the others. It is 2 s,
// unless the command's timeout is longer than the default.
func SetTimeout(a *app.App) time.Duration { return app.Stretch(2*time.Second, a.Timeout) }

// SlowRemedy is the advice for a slow Set. Nothing suggests that such a Set has lost data.
const SlowRemedy = "try a longer --timeout, and check the load of its machines"

// Silence is the error of a Set of which no store has given a status.
type Silence struct {
	Set    string
	Stores []string
	// Slow is true if most stores accepted the connection, and then did not answer within Waited. Their processes
	// exist, so the Set is overloaded or frozen.
	Slow   bool
	Waited time.Duration
	// Cause is the failure of one store.
	Cause string
}

// What describes the silence, as the rest of a sentence that begins with the Set.
func (s *Silence) What() string {
	if s.Slow {
		return fmt.Sprintf("did not answer within %v", s.Waited)
	}
	return fmt.Sprintf("does not answer at %s: %s", strings.Join(s.Stores, ", "), s.Cause)
}

func (s *Silence) Error() string { return "set " + s.Set + " " + s.What() }

// AskSet returns a Set's status from its leader, or else from any store that answers. Exactly one result is nil.
func AskSet(ctx context.Context, a *app.App, s *seqpb.SetSummary) (*seqpb.SetStatus, *Silence) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, SetTimeout(a))
	defer cancel()
	said, failures := health.Gather(ctx, s.Name, s.Stores, func(ctx context.Context, addr string) (*seqpb.StatusReply, error) {
		return a.Dialer.Status(ctx, addr, &seqpb.StatusRequest{})
	})
	if said.SetStatus != nil {
		return said.SetStatus, nil
	}
	silence := &Silence{Set: s.Name, Stores: s.Stores, Cause: "no store belongs to the Set"}
	slowStores := 0
	for _, err := range failures {
		if app.AcceptedButSilent(err) {
			slowStores++
		} else {
			silence.Cause = causeOf(err)
		}
	}
	silence.Slow, silence.Waited = slowStores > len(s.Stores)/2, time.Since(began).Round(100*time.Millisecond)
	return nil, silence
}

// causeOf returns the text of a failure without a remedy. A remedy would concern --server, which has answered.
func causeOf(err error) string {
	if e, ok := errors.AsType[*rpc.Error](err); ok {
		err = errors.New(e.Text)
	}
	return app.OneLine(err).Error()
}
