package counter_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/ids/counter"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// Two clients simulate two processes with the same configuration, each started three times.
func TestIDsAreUniqueAcrossProcessesOnRealCluster(t *testing.T) {
	c := cluster.StartFor(t, cluster.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	var mu sync.Mutex
	seen := map[any]bool{}
	var processes sync.WaitGroup
	for range 2 {
		processes.Go(func() {
			for range 3 {
				made, err := process(ctx, c.Endpoints().RPC)
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				for _, id := range made {
					if seen[id] {
						t.Errorf("%v came twice", id)
					}
					seen[id] = true
				}
				mu.Unlock()
			}
		})
	}
	processes.Wait()
}

type flake int64
type segment int64
type slot int64

func process(ctx context.Context, server string) (made []any, err error) {
	cl, err := client.Dial(ctx, []string{server})
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	c := counter.Of(cl, "conv")
	flakes, err := ids.NewSnowflake(c, "test", ids.Twitter)
	if err != nil {
		return nil, err
	}
	defer flakes.Close()
	sessions, err := ids.NewSessions(c, "test")
	if err != nil {
		return nil, err
	}
	defer sessions.Close()
	segments, err := ids.NewSegments(c, "test")
	if err != nil {
		return nil, err
	}
	defer segments.Close()
	slots, err := ids.NewTimeSlots(ctx, c, "test", 4)
	if err != nil {
		return nil, err
	}
	defer slots.Close()
	yesterday := time.Now().AddDate(0, 0, -1).Truncate(time.Hour)
	for range 2000 {
		f, err1 := flakes.Next(ctx)
		s, err2 := sessions.Next(ctx, 1, 1)
		n, err3 := segments.Next(ctx)
		late, err4 := slots.Next(ctx, yesterday)
		for _, err := range []error{err1, err2, err3, err4} {
			if err != nil {
				return nil, err
			}
		}
		made = append(made, flake(f), s, segment(n), slot(late))
	}
	return made, nil
}

func ExampleOf() {
	ctx := context.Background()
	c, err := client.Dial(ctx, []string{"127.0.0.1:7100"})
	if err != nil {
		return
	}
	defer c.Close()

	orders, err := ids.NewSnowflake(counter.Of(c, "conv"), "orders", ids.Twitter)
	if err != nil {
		return
	}
	defer orders.Close()
	id, err := orders.Next(ctx)
	_, _ = id, err
}

func TestFiftySessionGeneratorsStartAtOnce(t *testing.T) {
	testenv.Slow(t)
	cl, err := client.Dial(t.Context(), cluster.StartFor(t, cluster.Options{}).Addrs())
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var seen sync.Map
	var wg sync.WaitGroup
	for range 50 {
		g, err := ids.NewSessions(counter.Of(cl, "conv"), "fleet")
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			defer g.Close()
			for range 200 {
				id, err := g.Next(t.Context(), 0, 1)
				if _, repeated := seen.LoadOrStore(id, true); repeated || err != nil {
					t.Errorf("%s: repeated %v, %v", id, repeated, err)
					return
				}
			}
		})
	}
	wg.Wait()
}
