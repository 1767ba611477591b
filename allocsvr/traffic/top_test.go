package traffic

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

var (
	start = time.Unix(1e9, 0)
	uids  = &terms.Space{Name: "uid", Kind: terms.KindUID}
	names = &terms.Space{Name: "conv", Kind: terms.KindName}
)

// The seed is fixed, because these tests compare estimates with bounds.
func seeded() *rand.Rand { return rand.New(rand.NewPCG(1, 2)) }

func offer(r *Reservoir, random *rand.Rand, uses ...Use) {
	if n := random.Uint64(); r.Wants(n, len(uses)) {
		r.Add(n, len(uses), func(i int) (Use, bool) { return uses[i], true })
	}
}

func uid(user string, n uint64) Use { return Use{User: user, Space: uids, Key: terms.Key{Hi: n}} }

func named(user, name string) Use { return Use{User: user, Space: names, Name: []byte(name)} }

func reportOf(now time.Time, samplers ...*Sampler) *Report {
	nodes, byAddr := map[string]string{}, map[string]*Sampler{}
	for i, s := range samplers {
		nodes[fmt.Sprint(i)], byAddr[fmt.Sprint(i)] = fmt.Sprint(i), s
	}
	return Gather(context.Background(), Nodes{Names: nodes}, func(_ context.Context, addr string) (*seqpb.TopReply, error) {
		return &seqpb.TopReply{Entries: byAddr[addr].Estimate(now)}, nil
	}, RowsMax)
}

func TestLightTrafficIsCountedExactlyOverAllNodes(t *testing.T) {
	a, b, random := NewSampler(start), NewSampler(start), seeded()
	long := strings.Repeat("群", terms.NameBytesMax/3) + "xy"
	offer(&a.Served, random, named("ann", long), uid("ann", 7), named("ann", ""))
	offer(&b.Served, random, named("bob", long), named("bob", long))
	offer(&b.Refused, random, named("bob", long), Use{User: "eve"})
	want := &Report{
		Keys: []Row{
			{Space: "conv", Key: long, Users: []string{"bob", "ann"}, PerSecond: 2, RefusedPerSecond: 0.5},
			{Space: "uid", Key: "7", Users: []string{"ann"}, PerSecond: 0.5},
		},
		Spaces: []Row{
			{Space: "conv", Users: []string{"bob", "ann"}, PerSecond: 2.5, RefusedPerSecond: 0.5},
			{Space: "uid", Users: []string{"ann"}, PerSecond: 0.5},
		},
		Users: []Row{
			{User: "ann", PerSecond: 1.5},
			{User: "bob", PerSecond: 1.5, RefusedPerSecond: 0.5},
			{User: "eve", PerSecond: 0.5, RefusedPerSecond: 0.5},
		},
		Slow: []Slow{}, NoSlowLog: []string{"0", "1"}, Lost: []string{}, Missing: []Missing{},
	}
	if got := reportOf(start.Add(2*time.Second), a, b); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestZipfLoadOnMillionsOfKeysFitsTheFixedMemory(t *testing.T) {
	for _, batch := range []int{1, 100, 50_000} {
		t.Run(fmt.Sprint(batch, " keys a request"), func(t *testing.T) {
			s, random := NewSampler(start), seeded()
			zipf, uses := rand.NewZipf(random, 1.3, 1, 10_000_000), make([]Use, batch)
			const total = 500_000
			for range total / batch {
				for i := range uses {
					uses[i] = uid("chat", zipf.Uint64())
				}
				offer(&s.Served, random, uses...)
			}
			for range 3 {
				offer(&s.Refused, random, named("tenant", "rare"))
			}
			r := reportOf(start.Add(time.Second), s)
			var hottest []string
			for _, row := range r.Keys[:5] {
				hottest = append(hottest, row.Key)
			}
			if slices.Sort(hottest); !slices.Equal(hottest, []string{"0", "1", "2", "3", "4"}) {
				t.Errorf("the hottest keys: %+v", r.Keys[:6])
			}
			if got := r.Users[0].PerSecond; math.Abs(got-total) > total/10 {
				t.Errorf("%v keys per second, want about %v", got, total)
			}
			if got := r.Users[1]; got.User != "tenant" || got.RefusedPerSecond != 3 {
				t.Errorf("the rare refusals: %+v", got)
			}
			if n, held := len(s.Estimate(start)), cap(s.Served.current.samples); n > RowsMax+2 || held != servedMax {
				t.Errorf("%d entries from room for %d samples", n, held)
			}
		})
	}
}

func TestSamplingMakesNoHeapAllocation(t *testing.T) {
	s, random := NewSampler(start), seeded()
	uses := []Use{uid("ann", math.MaxUint64), named("bob", strings.Repeat("x", terms.NameBytesMax))}
	// Each run fills, thins and rotates the samples, so that even one allocation in all that shows.
	if n := testing.AllocsPerRun(5, func() {
		for range 4 * servedMax {
			offer(&s.Served, random, uses...)
		}
		s.Rotate(start)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestLoadIsForgottenAfterTwoPeriods(t *testing.T) {
	s, random := NewSampler(start), seeded()
	for range 10 * servedMax {
		offer(&s.Served, random, uid("old", 1))
	}
	s.Rotate(start.Add(Period))
	offer(&s.Served, random, uid("new", 2))
	if users := reportOf(start.Add(2*Period), s).Users; len(users) != 2 || users[1].PerSecond != 1/(2*Period).Seconds() {
		t.Errorf("after one period: %+v", users)
	}
	s.Rotate(start.Add(2 * Period))
	if users := reportOf(start.Add(2*Period), s).Users; len(users) != 1 || users[0].PerSecond != 1/Period.Seconds() {
		t.Errorf("after two periods: %+v", users)
	}
}

func TestNodesOfAllSetsAreAskedOrNamedAsMissing(t *testing.T) {
	stores := func(addrs ...string) (list []*seqpb.StoreStatus) {
		for _, addr := range addrs {
			list = append(list, &seqpb.StoreStatus{Addr: addr})
		}
		return list
	}
	replies := map[string]*seqpb.StatusReply{
		"store":      {Sets: []*seqpb.SetStatus{{Allocs: []*seqpb.AllocStatus{{Id: "a1", Addr: "new"}, {Id: "a2", Addr: "refuses"}}}}},
		"idle store": {Sets: []*seqpb.SetStatus{{Lost: []*seqpb.AllocStatus{{Id: "a4"}}}}},
	}
	ask := func(_ context.Context, addr string, _ *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
		if replies[addr] == nil {
			return nil, errors.New("no route")
		}
		return replies[addr], nil
	}
	askTop := func(_ context.Context, addr string) (*seqpb.TopReply, error) {
		switch addr {
		case "new":
			return &seqpb.TopReply{Entries: []*seqpb.TopEntry{{User: "ann", PerSecond: 1}}}, nil
		case "refuses":
			return &seqpb.TopReply{Refusal: &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_INVALID, Message: "it takes no samples"}}, nil
		}
		return nil, errors.New("no route")
	}
	r := Gather(t.Context(), FindNodes(t.Context(), []*seqpb.SetStatus{
		{Name: "s1", Stores: stores("down", "idle store", "store")},
		{Name: "s2", Stores: stores("down"), Allocs: []*seqpb.AllocStatus{{Id: "a3", Addr: "down"}}},
		{Name: "s3", Stores: stores("down")},
		{Name: "s4", Stores: stores("idle store")},
	}, ask, false, StoresTimeout), askTop, DefaultRows)
	want := []Missing{{"Set s3", "none of its AllocSvrs is known"}, {"a2", "it takes no samples"}, {"a3", "no route"}}
	if !slices.Equal(r.Missing, want) || len(r.Users) != 1 || !slices.Equal(r.Lost, []string{"a4"}) {
		t.Errorf("%+v", r)
	}
}
