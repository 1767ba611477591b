package dispatch

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func waitAtStores(d time.Duration) func(*Request) {
	return func(r *Request) {
		err := r.AwaitStores(1, &r.Items[0])
		time.Sleep(d)
		for i := range r.Items {
			r.Items[i].Finish(err)
		}
	}
}

func withSlowLog(t *testing.T, p *Pipeline) *traffic.SlowLog {
	p.cfg.Metrics.Slow = traffic.StartSlowLog(traffic.DefaultSlowThreshold, zap.NewNop())
	t.Cleanup(p.cfg.Metrics.Slow.Close)
	return p.cfg.Metrics.Slow
}

func TestSlowRequestsTimeIsDividedByCause(t *testing.T) {
	const wait = 200 * time.Millisecond
	for name, c := range map[string]struct {
		local     func(*Request)
		leaderFor time.Duration
		want      map[string]uint64
	}{
		"stores":       {waitAtStores(wait), time.Hour, map[string]uint64{"stores": 200_000}},
		"no leader":    {waitAtStores(wait), 0, map[string]uint64{"election": 200_000}},
		"a new leader": {waitAtStores(wait), wait / 2, map[string]uint64{"election": 200_000}},
		"own work, a section and another node": {func(r *Request) {
			time.Sleep(time.Millisecond)
			r.Waits(traffic.Section)
			time.Sleep(wait)
		}, 0, map[string]uint64{"other": 1000, "section": 200_000, "forward": 50_000}},
		"below the threshold": {waitAtStores(99 * time.Millisecond), time.Hour, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := pipeline(c.local, func(context.Context, []*Item) error {
					time.Sleep(wait / 4)
					return nil
				})
				p.cfg.LeaderFor = func() time.Duration { return c.leaderFor }
				log := withSlowLog(t, p)
				for range 2 { // The second request reuses the memory of the first.
					testenv.Must(t, alloc(t.Context(), p, HTTP, 3))
				}
				got := log.Recent().Entries
				if len(got) != 2*min(len(c.want), 1) {
					t.Fatalf("got %v", got)
				}
				for _, e := range got {
					if !maps.Equal(e.Micros, c.want) || e.Operation != "alloc" || e.Protocol != "http" || e.Space != "uid" || e.Keys != 3 || e.User != "anonymous" || e.Result != "ok" {
						t.Errorf("got %v", e)
					}
				}
			})
		})
	}
}

func TestSlowLogNamesTheUserOrSaysThatANodeForwarded(t *testing.T) {
	guard := access.NewGuard()
	guard.Learn(access.Users{Version: 1, Key: "key", List: []access.User{{Name: "app", Role: access.Admin, Token: access.HashToken("secret")}}})
	for token, want := range map[string]string{"secret": "app", "key": "(forwarded)"} {
		synctest.Test(t, func(t *testing.T) {
			p := pipeline(waitAtStores(time.Second), nil)
			p.cfg.Guard = guard
			log := withSlowLog(t, p)
			testenv.Must(t, alloc(access.WithLogin(t.Context(), guard.Login(access.Caller{}, token)), p, Frames, 1))
			if got := log.Recent().Entries; len(got) != 1 || got[0].User != want {
				t.Errorf("got %v, want the user %s", got, want)
			}
		})
	}
}

func TestSlowPipelineIsLoggedAsTheCommandThatWaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pipeline(waitAtStores(time.Second), nil)
		log := withSlowLog(t, p)
		r := p.Begin(Current, CallerOf(t.Context(), Redis))
		r.Record(nil)
		r.Next(Alloc, nil)
		testenv.Must(t, r.decodeAlloc(&seqpb.AllocRequest{Uids: []uint64{1}}))
		r.Record(r.Run())
		r.Next(Current, nil)
		r.End(errStalled)
		if got := log.Recent().Entries; len(got) != 1 || got[0].Operation != "alloc" || got[0].Space != "uid" || got[0].Result != "not_ready" {
			t.Errorf("got %v", got)
		}
	})
}

func TestQuietStreamsAndImportsAreNoSlowRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pipeline(nil, nil)
		log := withSlowLog(t, p)
		for _, op := range []*Operation{Watch, WatchRoutes, Advance} {
			r := p.Begin(op, CallerOf(t.Context(), Frames))
			for uid := range uint64(admission.AdvanceKeys) {
				r.Add(&terms.DefaultSpaces()[0], terms.Key{Lo: uid}, nil)
			}
			time.Sleep(time.Minute)
			r.End(nil)
		}
		if got := log.Recent().Entries; len(got) > 0 {
			t.Errorf("got %v", got)
		}
	})
}

func TestOnlyASlowReplySaysHowLongTheNodeTook(t *testing.T) {
	for wait, want := range map[time.Duration]uint32{9 * time.Millisecond: 0, 10 * time.Millisecond: 10, time.Second: 1000} {
		synctest.Test(t, func(t *testing.T) {
			p := pipeline(waitAtStores(wait), nil)
			p.cfg.Routes = unversioned{}
			rep, err := p.Seq(GRPC).Alloc(t.Context(), &seqpb.AllocRequest{Uids: []uint64{1}})
			if err != nil || rep.TookMs != want {
				t.Errorf("after %v: %v, %v", wait, rep, err)
			}
		})
	}
}

type unversioned struct{ Routes }

func (unversioned) Versions(_, _ uint64) (_, _ uint64, _ *seqpb.RouteTable) { return 0, 0, nil }
