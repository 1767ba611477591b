package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	newSpace = "inbox"
	// newSpaceDelay is how much later than the client the owner hears of newSpace.
	newSpaceDelay = 300 * time.Millisecond
)

// aheadOfOwner calls f with a client that knows newSpace, while the only node that it can reach does not.
func aheadOfOwner(t *testing.T, f func(ctx context.Context, cl *client.Client, owner frames.Conn)) {
	t.Helper()
	scenario := trap{tune: oneSection, play: func(p *play) {
		owner := p.ownerOf(0)
		other := p.other(owner)
		time.Sleep(time.Second) // The other node joins.
		heard := newSignal()
		defer heard.set()
		p.net.Hook(func(m *network.Message) network.Verdict {
			if m.To == owner && slices.Contains(p.storeIDs, m.From) {
				return network.Verdict{Hold: heard.c}
			}
			return network.Verdict{Exact: true}
		})
		p.must(p.putSpace(&seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: newSpace, Kind: "name"}}), "the space was not added")
		time.Sleep(100 * time.Millisecond) // The other node hears of it.

		ctx, cancel := context.WithTimeout(p.t.Context(), 5*time.Second)
		defer cancel()
		transport := network.Transport{Net: p.net, From: p.net.Start(gatewayHost)}
		wiring := frames.Wiring{Transport: transport, Rand: rand.NewPCG(p.opt.Seed, 0)}
		cl, err := client.Dial(frames.WithWiring(ctx, wiring), []string{rpcAddr(other)})
		p.must(err == nil, "%v", err)
		defer cl.Close()
		conn, err := transport.Dial(rpcAddr(owner), ownClusterID)
		p.must(err == nil, "%v", err)
		p.crashAlloc(other, false)
		defer time.AfterFunc(newSpaceDelay, heard.set).Stop()
		f(ctx, cl, conn)
	}}
	for _, v := range runPlay(t, 1, scenario, Bugs{}) {
		t.Error(v)
	}
}

func TestSDKWaitsForANodeThatHasNotHeardOfANewSpace(t *testing.T) {
	t.Parallel()
	key := client.Name(newSpace, "alice")
	for name, call := range map[string]func(context.Context, *client.Client) (any, error){
		"alloc":   func(ctx context.Context, cl *client.Client) (any, error) { return cl.Alloc(ctx, key) },
		"current": func(ctx context.Context, cl *client.Client) (any, error) { return cl.Current(ctx, key) },
		"advance": func(ctx context.Context, cl *client.Client) (any, error) { return cl.Advance(ctx, key, 5) },
		"gaps":    func(ctx context.Context, cl *client.Client) (any, error) { return cl.Gaps(ctx, key) },
		"diff": func(ctx context.Context, cl *client.Client) (any, error) {
			return cl.Diff(ctx, []client.Mark{{Key: key}})
		},
		"watch": func(ctx context.Context, cl *client.Client) (any, error) {
			watch := cl.NewWatch()
			defer watch.Close()
			if err := watch.Add(key); err != nil {
				return nil, err
			}
			news, err := watch.Next(ctx)
			if len(news.Refused) > 0 {
				return nil, news.Refused[0].Err
			}
			return news, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			aheadOfOwner(t, func(ctx context.Context, cl *client.Client, _ frames.Conn) {
				start := time.Now()
				got, err := call(ctx, cl)
				if took := time.Since(start); err != nil || took < newSpaceDelay {
					t.Errorf("got %v, %v after %v, want an answer after at least %v", got, err, took, newSpaceDelay)
				}
			})
		})
	}
}

func TestWatchOfAnUnknownSpaceIsRetryableOnlyIfTheCallerHasANewerMap(t *testing.T) {
	t.Parallel()
	aheadOfOwner(t, func(ctx context.Context, cl *client.Client, owner frames.Conn) {
		newer := cl.Routes().Map.Version
		for version, want := range map[uint64]seqpb.Code{
			0:         seqpb.Code_CODE_INVALID_ARGUMENT,
			newer - 1: seqpb.Code_CODE_INVALID_ARGUMENT,
			newer:     seqpb.Code_CODE_NOT_READY,
		} {
			stream, err := owner.WatchKeys(ctx, &seqpb.WatchKeysRequest{Space: newSpace, Names: []string{"alice"}, MapVersion: version})
			if err == nil {
				_, err = stream.Recv()
				stream.Close()
			}
			if status.CodeOf(err) != want {
				t.Errorf("map version %d: %v, want %v", version, err, want)
			}
		}
	})
}
