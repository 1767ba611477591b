package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/numbers"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/operations"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestCommandsPrintExpectedOutputOnRealCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := cluster.StartFor(t, cluster.Options{})
	server := c.Endpoints().RPC
	golden(t, server, []struct{ args, want string }{
		{"--output json alloc 42", `{"key":"42","first":1,"count":1,"prev":0,"discontinuity":false,"replayed":false}` + "\n"},
		{"alloc 42 -n 100 --output json", `{"key":"42","first":2,"count":100,"prev":1,"discontinuity":false,"replayed":false}` + "\n"},
		{"alloc 7 42 7 --output json", `{"key":"7","first":1,"count":1,"prev":0,"discontinuity":false,"replayed":false}
{"key":"42","first":102,"count":1,"prev":101,"discontinuity":false,"replayed":false}
{"key":"7","first":2,"count":1,"prev":1,"discontinuity":false,"replayed":false}
`},
		{"alloc 4294967295 --output json", `{"key":"4294967295","first":1,"count":1,"prev":0,"discontinuity":false,"replayed":false}` + "\n"},
		{"current 42 43 --output json", "{\"key\":\"42\",\"current\":102}\n{\"key\":\"43\",\"current\":0}\n"},
		{"gaps 42 --output json", `{"key":"42","gaps":[]}` + "\n"},
		{"diff 42=100", "KEY  LAST  CURRENT  MISSING\n42    100      102        2\n"},
		{"advance 42 --to 104 --output json", `{"key":"42","before":102,"current":104,"imported":1,"raised":1,"unchanged":0,"rejected":0}` + "\n"},
		{"diff 42=100 42=104 42=200 --output json", `{"key":"42","last":100,"current":104,"missing":4,"in_holes":2}
{"key":"42","last":104,"current":104,"missing":0,"in_holes":0}
{"key":"42","last":200,"current":104,"missing":0,"in_holes":0,"ahead":96}
`},
		{"gaps 42 --output json", `{"key":"42","gaps":[{"from":103,"to":104,"cause":"advance"}]}` + "\n"},
		{"--space conv --output json alloc a=b", `{"key":"a=b","first":1,"count":1,"prev":0,"discontinuity":false,"replayed":false}` + "\n"},
		{"--space conv --output json diff a=b=0", `{"key":"a=b","last":0,"current":1,"missing":1,"in_holes":0}` + "\n"},
		{"--space conv --output json current -- -1", `{"key":"-1","current":0}` + "\n"},
	})

	t.Run("every store knows who leads", func(t *testing.T) {
		for _, store := range c.StoreAddrs() {
			golden(t, store, []struct{ args, want string }{{"undrain a1", "a1 takes sections again\n"}})
		}
	})

	t.Run("one server that answers is enough", func(t *testing.T) {
		for _, servers := range []string{"127.0.0.1:1," + server, server + ",127.0.0.1:1", silentServer(t) + "," + server} {
			for _, args := range [][]string{{"alloc", "3"}, {"status"}, {"undrain", "a1"}} {
				if code, _, errs := ctlWithTimeout(servers, 4*time.Second, args...); code != 0 {
					t.Errorf("%s %q: %d %s", servers, args, code, errs)
				}
			}
		}
	})

	t.Run("a request id makes a call repeatable", func(t *testing.T) {
		for _, replayed := range []bool{false, true} {
			_, out, errs := ctl(server, "--space", "conv", "alloc", "si_1", "--request-id", messageID, "--output", "json")
			var r answers.Allocated
			if err := json.Unmarshal([]byte(out), &r); err != nil || r.First != 1 || r.Replayed != replayed || r.WindowSince == "" {
				t.Errorf("%s %s %v", out, errs, err)
			}
		}
	})

	t.Run("nothing wrong allocates", func(t *testing.T) {
		for _, c := range usageErrors {
			if code, out, errs := ctl(server, c.args...); code != 2 || out != "" || !strings.HasPrefix(errs, "error: ") || !strings.Contains(errs, c.says) || strings.Count(errs, "\n") != 1 {
				t.Errorf("%q: exit %d, stdout %q, stderr %q; want 2 and %q", c.args, code, out, errs, c.says)
			}
		}
		golden(t, server, []struct{ args, want string }{{"current 42 --output json", "{\"key\":\"42\",\"current\":104}\n"}})
	})

	t.Run("a space is added while all runs", func(t *testing.T) {
		golden(t, server, []struct{ args, want string }{
			{"space add inbox:name --output json", `{"name":"inbox","kind":"name","exact":false}` + "\n"},
			{"space add inbox:name", "the cluster has space inbox:name now\n"},
			{"--space inbox alloc ann --output json", `{"key":"ann","first":1,"count":1,"prev":0,"discontinuity":false,"replayed":false}` + "\n"},
			{"space list", "SPACE  KIND   EXACT  KEYS     LARGEST\n" +
				"uid    uids   no        4  4294967295\nconv   names  no        2\ninbox  names  no        1\n"},
		})
		for _, c := range []struct {
			space, says string
			code        int
		}{{"inbox:uid", "choose another name", 1}, {"in box:name", "characters", 1}, {"inbox", "want NAME:", 2}, {"x:text", "want uid or name", 2}} {
			if code, out, errs := ctl(server, "space", "add", c.space); code != c.code || out != "" || !strings.Contains(errs, c.says) {
				t.Errorf("%q: exit %d, %q, %q", c.space, code, out, errs)
			}
		}
	})

	t.Run("a healthy cluster has no problems", func(t *testing.T) {
		_, out, errs := ctl(server, "status", "--output", "json")
		var j answers.Status
		if err := json.Unmarshal([]byte(out), &j); err != nil || len(j.Problems) > 0 || len(j.Sets) != 1 || len(j.Sets[0].Stores) != 3 || len(j.Sets[0].Allocs) != 2 {
			t.Errorf("%s %s %v", out, errs, err)
		}
		if _, out, _ := ctl(server, "nodes", "--output", "json"); strings.Count(out, "\n") != 5 || strings.Count(out, operations.TierAlloc) != 2 {
			t.Error(out)
		}
	})

	t.Run("a drain moves everything and loses nothing", func(t *testing.T) {
		code, out, errs := ctl(server, "drain", "a1", "--output", "json")
		var d answers.Drained
		if err := json.Unmarshal([]byte(out), &d); code != 0 || err != nil || d.Node != "a1" || d.Moved == 0 || d.Lost != 0 {
			t.Fatalf("%d %s %s %v", code, out, errs, err)
		}
		if _, out, _ := ctl(server, "route", "42", "--output", "json"); !strings.HasPrefix(out, `{"key":"42","set":"s1","section":0,"epoch":`) || !strings.Contains(out, `,"owner":"a2","addr":"`+c.Addrs()[1]+`","version":`) {
			t.Errorf("route after the drain: %s", out)
		}
		golden(t, server, []struct{ args, want string }{
			{"alloc 42 --output json", `{"key":"42","first":105,"count":1,"prev":104,"discontinuity":true,"replayed":false,"hole":{"from":103,"to":104}}` + "\n"},
			{"undrain a1", "a1 takes sections again\n"},
			{"undrain a1 --output json", `{"node":"a1","draining":false}` + "\n"},
		})
		if code, _, errs := ctl(server, "drain", "a9"); code != 1 || errs != "error: refused: there is no allocsvr \"a9\": see seqctl nodes\n" {
			t.Errorf("an unknown node: %d %s", code, errs)
		}
		if code, out, errs := ctl(server, "rebalance", "--dry-run", "--output", "json"); code != 0 || !strings.HasPrefix(out, `{"moves":`) {
			t.Errorf("%d %s %s", code, out, errs)
		}
	})

	t.Run("watched keys are followed over drains", func(t *testing.T) {
		w := watchKeys(t, "--server", server, "watch-keys", "5", "305", "--json")
		seen := map[string]int64{}
		until := func(key string, n int64) {
			t.Helper()
			for seen[key] < n {
				var e numbers.KeyEventJSON
				if err := json.Unmarshal([]byte(w.next()), &e); err != nil {
					t.Fatal(err)
				}
				seen[e.Key] = e.Current
			}
		}
		var wg sync.WaitGroup
		for round := range 3 {
			wg.Go(func() { ctl(server, "alloc", "5", "305", "-n", "10") })
			wg.Wait()
			until("5", int64(10*(round+1)))
			until("305", int64(10*(round+1)))
			node := fmt.Sprintf("a%d", 1+round%2)
			if code, _, errs := ctl(server, "drain", node); code != 0 {
				t.Fatal(errs)
			}
			if code, _, errs := ctl(server, "undrain", node); code != 0 {
				t.Fatal(errs)
			}
		}
		w.interrupt()
	})
}
