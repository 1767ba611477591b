package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/sets"
)

// exampleSet has three nodes, of which the last has no HTTP port. Every fourth section has no owner.
func exampleSet(name string, sections int) *router.SetRoutes {
	set := &router.SetRoutes{Name: name, Version: 7, Stores: []string{name}}
	for i, addr := range []string{name + "a:7180", name + "b:7180", ""} {
		node := router.Node{Session: terms.SessionID(i + 1), ID: fmt.Sprint("n", i+1), Addr: "rpc:7100", HTTPAddr: addr}
		set.Nodes = append(set.Nodes, node)
	}
	for i := range sections {
		set.Sections = append(set.Sections, router.Section{Owner: terms.SessionID((i + 1) % 4), Epoch: 1})
	}
	return set
}

func exampleTable(t *testing.T, clusterID string, second *router.SetRoutes) *router.Table {
	spaces := []terms.Space{
		{ID: 1, Name: "uid", Kind: terms.KindUID, MaxUID: math.MaxUint64},
		{ID: 2, Name: "old", Kind: terms.KindUID, MaxUID: math.MaxUint64, Unhashed: true},
		{ID: 3, Name: "conv", Kind: terms.KindName},
		{ID: 4, Name: "chat", Kind: terms.KindName, Exact: true},
	}
	owned := map[string][]sets.Range{}
	for _, s := range spaces {
		owned["s1"] = append(owned["s1"], sets.Range{Space: s.ID, Lo: 1024, Last: 1<<63 + 255})
		owned["s2"] = append(owned["s2"],
			sets.Range{Space: s.ID, Last: 511}, sets.Range{Space: s.ID, Lo: 1<<63 + 256, Last: math.MaxUint64})
	}
	m, err := sets.Assemble(3, owned, spaces)
	testenv.Must(t, err)
	table, err := router.New("test", clusterID, spaces, m, exampleSet("s1", 6), second)
	testenv.Must(t, err)
	return table
}

func TestTableAndLookupMatchTheVectorsOfTheSDKs(t *testing.T) {
	text, err := os.ReadFile("../../../sdks/conformance/routes.json")
	testenv.Must(t, err)
	var vectors struct {
		Table *routeTable
		Keys  []struct{ Space, Key, Position, Set, Owner string }
	}
	testenv.Must(t, json.Unmarshal(text, &vectors))
	table := exampleTable(t, "one", exampleSet("s2", 5))
	if got := tableOf(table, table.Sets); !reflect.DeepEqual(got, vectors.Table) {
		t.Errorf("got the table %+v, want %+v", got, vectors.Table)
	}
	for _, want := range vectors.Keys {
		got := want
		got.Position, got.Set, got.Owner = "", "", ""
		space, _ := table.Space(want.Space)
		if key, err := space.Parse(want.Key); err == nil {
			route, _ := table.Lookup(key)
			got.Position, got.Set = fmt.Sprint(key.Position()), route.Set
			if !space.Exact {
				got.Owner = route.Owner.HTTPAddr
			}
		}
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestHeaderFollowsTheLeader(t *testing.T) {
	s := &RouteSource{Hub: router.NewHub(exampleTable(t, "one", exampleSet("s2", 5)))}
	for leader, want := range map[string]string{"n1": "3 s1 7 s1a:7180", "n2": "3 s1 7 s1b:7180", "n3": "3 s1 7"} {
		s.Own = func() (string, string) { return "s1", leader }
		if got := s.Header(); !slices.Equal(got, []string{want}) {
			t.Errorf("with the leader %s: got %q, want %q", leader, got, want)
		}
	}
}

func TestOtherSetsAreAskedOnDemandAndRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int32
		var answer atomic.Pointer[router.Table]
		s := &RouteSource{
			Hub: router.NewHub(exampleTable(t, "one", &router.SetRoutes{Name: "s2", Stores: []string{"s2"}})),
			Own: func() (string, string) { return "s1", "" },
			Ask: func(ctx context.Context, _ string) (*seqpb.RouteTable, error) {
				asked.Add(1)
				if table := answer.Load(); table != nil {
					return table.Whole().Message(), nil
				}
				<-ctx.Done()
				return nil, ctx.Err()
			},
		}
		expect := func(what string, lookups int32, wait time.Duration) {
			t.Helper()
			start := time.Now()
			table, err := s.Table()
			testenv.Must(t, err)
			synctest.Wait()
			if len(table.Sets[1].Owners) != 5 || asked.Load() != lookups || time.Since(start) != wait {
				t.Errorf("%s: got %+v after %d lookups and %v", what, table.Sets[1], asked.Load(), time.Since(start))
			}
		}
		answer.Store(exampleTable(t, "one", exampleSet("s2", 5)))
		expect("the first client", 1, 0)
		expect("the second client", 1, 0)
		answer.Store(nil)
		time.Sleep(time.Hour)
		expect("a silent Set", 2, lookupTimeout)
		time.Sleep(time.Hour)
		expect("a Set that is known to be silent", 3, 0)
		time.Sleep(time.Hour)
		answer.Store(exampleTable(t, "two", exampleSet("s2", 9)))
		expect("another cluster", 4, 0)
		expect("after another cluster's answer", 4, 0)
	})
}
