package chaos

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// ownershipProbe continuously requests the same keys from the AllocSvrs of several Sets. It
// bypasses routing, so that it notices a Set that serves a key it does not own.
type ownershipProbe struct {
	t     *testing.T
	mu    sync.Mutex
	seen  []served
	total map[string]int
}

type served struct {
	set         string
	uid, first  uint64
	call, reply time.Time
}

func (f *fleet) probeOwnership(t *testing.T, uids []uint64, sets ...string) *ownershipProbe {
	t.Helper()
	c := &ownershipProbe{t: t, total: map[string]int{}}
	ctx, stop := context.WithCancel(context.Background())
	var asking sync.WaitGroup
	for _, set := range sets {
		// Use the SDK's binary protocol, because over gRPC a node would forward requests for keys
		// that it does not own.
		conn, err := frames.Dial(f.p.AllocsOf(set)[0].RPCAddr, nil)
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		for _, uid := range uids {
			asking.Go(func() { c.ask(ctx, conn, set, uid) })
		}
	}
	t.Cleanup(func() {
		stop()
		asking.Wait()
	})
	return c
}

// ask allocates from one uid in a loop, slowly enough to add no significant load.
func (c *ownershipProbe) ask(ctx context.Context, conn *frames.Client, set string, uid uint64) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		s := served{set: set, uid: uid, call: time.Now()}
		first := make(chan uint64, 1)
		call := conn.StartAlloc(s.call.Add(500*time.Millisecond), &seqpb.AllocRequest{Uids: []uint64{uid}}, func(rep *seqpb.AllocReply, err error) {
			if err != nil || len(rep.Failures) > 0 || len(rep.First) != 1 {
				first <- 0
				return
			}
			first <- rep.First[0]
		})
		late := time.AfterFunc(500*time.Millisecond, call.Cancel)
		s.first = <-first
		s.reply = time.Now()
		late.Stop()
		if s.first == 0 {
			continue
		}
		c.mu.Lock()
		c.seen = append(c.seen, s)
		c.mu.Unlock()
	}
}

func (c *ownershipProbe) since(begin time.Time) []served {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen = slices.DeleteFunc(c.seen, func(s served) bool { return s.call.Before(begin) })
	return slices.Clone(c.seen)
}

// oneOwner checks that each key's numbers increased, and that the source Set never served a key
// after the target Set did. At most one migration may have run since the given time.
func (c *ownershipProbe) oneOwner(begin time.Time, from, to string) {
	c.t.Helper()
	all := c.since(begin)
	if err := checkSingleOwner(all, from, to); err != nil {
		c.t.Fatal(err)
	}
	for _, s := range all {
		c.total[s.set]++
	}
}

func checkSingleOwner(all []served, from, to string) error {
	of := map[uint64][]served{}
	for _, s := range all {
		of[s.uid] = append(of[s.uid], s)
	}
	for uid, list := range of {
		for i := range list {
			for j := range list {
				a, b := &list[i], &list[j]
				switch {
				case i != j && a.first == b.first:
					return fmt.Errorf("uid %d: number %d twice: from %s and from %s", uid, a.first, a.set, b.set)
				case a.reply.Before(b.call) && a.first > b.first:
					return fmt.Errorf("uid %d: number %d of %s after number %d of %s", uid, b.first, b.set, a.first, a.set)
				case a.reply.Before(b.call) && a.set == to && b.set == from:
					return fmt.Errorf("uid %d: %s served number %d after %s had served number %d", uid, from, b.first, to, a.first)
				}
			}
		}
	}
	return nil
}

func TestOwnershipProbeDetectsKeyServedByTwoSets(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(int64(ms)) }
	call := func(set string, first uint64, from, till int) served {
		return served{set, 7, first, at(from), at(till)}
	}
	for name, tt := range map[string]struct {
		all  []served
		good bool
	}{
		"a move":                {[]served{call("s2", 1, 0, 1), call("s2", 2, 2, 9), call("s3", 3, 8, 10), call("s3", 4, 11, 12)}, true},
		"no move":               {[]served{call("s2", 1, 0, 1), call("s2", 2, 2, 3)}, true},
		"the source goes on":    {[]served{call("s2", 1, 0, 1), call("s3", 2, 2, 3), call("s2", 3, 4, 5)}, false},
		"a number twice":        {[]served{call("s2", 1, 0, 9), call("s3", 1, 2, 8)}, false},
		"a number that is late": {[]served{call("s2", 2, 0, 1), call("s3", 1, 2, 3)}, false},
	} {
		if err := checkSingleOwner(tt.all, "s2", "s3"); (err == nil) != tt.good {
			t.Errorf("%s: %v", name, err)
		}
	}
}
