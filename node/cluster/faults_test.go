package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func lose(t *testing.T, c *Cluster, how, node string) {
	t.Helper()
	hc := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	rep, err := hc.Post("http://"+c.Endpoints().HTTP+"/v1/dev/"+how, "application/json", strings.NewReader(fmt.Sprintf(`{"node":%q}`, node)))
	must(t, err)
	rep.Body.Close()
	if rep.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %s", how, node, rep.Status)
	}
}

// This test does not call testenv.Slow, so that the quick suite has a real cluster that loses a node.
func TestExactSpaceSkipsNoNumberWhenItsLeaderIsLost(t *testing.T) {
	c := start(t, Options{Allocs: 1, Spaces: withChat, LeaseTTL: 2 * time.Second, Sections: 16})
	cl := dial(t, c)
	expect := func(message byte) {
		t.Helper()
		r, err := cl.Alloc(within(t, time.Minute), client.Name("chat", "alice:bob"), client.WithRequestID([16]byte{message}))
		must(t, err)
		if r.First != int64(message) || r.Discontinuity != nil {
			t.Fatalf("message %d got %+v", message, r)
		}
	}
	expect(1)
	leader := -1
	testenv.Eventually(t, waitTimeout, "a leader", func() bool {
		leader = slices.Index(c.StoreAddrs(), c.Alloc(0).Leader())
		return leader >= 0
	})
	c.stores[leader].kill()
	expect(2)
	expect(1)
	expect(3)
}

func TestProcessKillSkipsNoNumbersButMachineLossReportsGap(t *testing.T) {
	testenv.Long(t)
	o := Options{Allocs: 2}
	o.Faults, o.HTTP = true, "127.0.0.1:0"
	c := start(t, o)
	cl := dial(t, c)
	ownerOf := func() string {
		t.Helper()
		r, err := cl.Route(within(t, 30*time.Second), client.UID(7))
		must(t, err)
		return r.Owner
	}
	for want := int64(1); want <= 6; want++ { // kills both nodes in turn, including the one that serves the request
		if r := alloc(t, cl, 7); r.First != want || r.Discontinuity != nil {
			t.Fatalf("got %+v, want %d", r, want)
		}
		lose(t, c, "kill", fmt.Sprintf("a%d", want%2+1))
	}
	lost := ownerOf()
	lose(t, c, "unplug", lost)
	// The SDK may not have noticed the lost connection yet. Only a call with a request ID is then retried.
	r, err := cl.Alloc(within(t, time.Minute), client.UID(7), client.WithRequestID([16]byte{1}))
	must(t, err)
	if d := r.Discontinuity; d == nil || d.From > 7 || d.To != r.First-1 || r.First < 7 {
		t.Errorf("got %+v after the machine was lost, want a declared gap", r)
	}
	if now := ownerOf(); now == lost {
		t.Errorf("%s serves the key without power", now)
	}
	if testing.Short() {
		return
	}
	for ctx := within(t, time.Minute); c.faults.count() < 2; {
		if ctx.Err() != nil {
			t.Fatalf("%s is not switched on again", lost)
		}
		time.Sleep(readyPoll)
	}
}

func (f *faults) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.up)
}

func TestFaultEndpointsAreAbsentUnlessEnabled(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{HTTP: "127.0.0.1:0"})
	hc := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, how := range []string{"kill", "unplug"} {
		rep, err := hc.Post("http://"+c.Endpoints().HTTP+"/v1/dev/"+how, "application/json", strings.NewReader(`{"node":"a1"}`))
		must(t, err)
		rep.Body.Close()
		if rep.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %s", how, rep.Status)
		}
	}
}
