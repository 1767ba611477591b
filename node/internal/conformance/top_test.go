package conformance

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func (f *fixture) get(t *testing.T, u user, path string) (status int, body string) {
	t.Helper()
	rep, err := f.fetch(t.Context(), u, http.MethodGet, path, nil)
	must(t, err)
	defer rep.Body.Close()
	text, err := io.ReadAll(rep.Body)
	must(t, err)
	return rep.StatusCode, string(text)
}

func (f *fixture) top(t *testing.T) (report traffic.Report) {
	_, body := f.get(t, admin, "/v1/top?limit=100")
	must(t, json.Unmarshal([]byte(body), &report))
	return report
}

func TestTopCountsEveryProtocolForItsUser(t *testing.T) {
	testenv.Slow(t)
	f := start(t)
	allocator, stranger := user{name: "allocate"}, user{name: "out-of-scope"}
	for _, p := range protocols {
		for _, at := range places {
			keys, owner := f.keys(t, "conv", at, 1)
			// The calls are repeated because a stall can outlast the samples.
			testenv.EventuallySucceeds(t, waitTimeout, func() error {
				_, err := p.do(t.Context(), f, call{user: allocator, op: "alloc", space: "conv", keys: keys, owner: owner, arg: 1})
				must(t, err)
				if _, err = p.do(t.Context(), f, call{user: stranger, op: "alloc", space: "conv", keys: keys, owner: owner, arg: 1}); err == nil {
					t.Fatalf("%s: a key outside the user's prefix was served", p.name)
				}
				rows := f.top(t).Keys
				i := slices.IndexFunc(rows, func(r traffic.Row) bool { return r.Key == keys[0] })
				if i < 0 || !slices.Equal(slices.Sorted(slices.Values(rows[i].Users)), []string{"allocate", "out-of-scope"}) ||
					rows[i].RefusedPerSecond == 0 || rows[i].RefusedPerSecond >= rows[i].PerSecond {
					return fmt.Errorf("%s, %s, key %s: %+v", p.name, at, keys[0], rows)
				}
				return nil
			})
		}

		// A call that the role forbids is refused before its keys are read.
		reader := user{name: "reader-" + p.name, role: access.Read}
		f.addUser(t, reader, 0)
		keys, owner := f.keys(t, "conv", local, 1)
		testenv.EventuallySucceeds(t, waitTimeout, func() error {
			_, _ = p.do(t.Context(), f, call{user: reader, op: "alloc", space: "conv", keys: keys, owner: owner, arg: 1})
			rows := f.top(t).Users
			if !slices.ContainsFunc(rows, func(r traffic.Row) bool { return r.User == reader.name && r.RefusedPerSecond == r.PerSecond }) {
				return fmt.Errorf("%s: %+v", p.name, rows)
			}
			return nil
		})
	}

	for name, want := range map[string]int{"": 401, "read": 403, "allocate": 403, "in-scope": 403, "operate": 200} {
		if status, body := f.get(t, user{name: name}, "/v1/top"); status != want {
			t.Errorf("user %q: %d %s", name, status, body)
		}
	}
	if _, metrics := f.get(t, admin, "/metrics"); strings.Contains(metrics, `"im:`) {
		t.Error("a key is in a metric's label")
	}
}
