package httpapi_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, testenv.IgnoreKitex()...) }

// start starts an in-process cluster, and returns it with the URL of its first HTTP port. Its
// timeouts are long, so that it keeps its leader and leases on a busy machine.
func start(t *testing.T) (*cluster.Cluster, string) {
	t.Helper()
	c := cluster.StartFor(t, cluster.Options{
		HTTP: "127.0.0.1:0",
	})
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	return c, "http://" + c.Endpoints().HTTP
}

type answer struct {
	status int
	kind   string
	body   map[string]any
}

func call(t *testing.T, method, url, body string, header ...string) answer {
	t.Helper()
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		if header[i] == "Host" {
			r.Host = header[i+1]
		}
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	a := answer{status: resp.StatusCode, kind: resp.Header.Get("Content-Type")}
	if err := json.Unmarshal(b, &a.body); err != nil {
		t.Fatalf("%s %s: %v in %.200q", method, url, err, b)
	}
	return a
}

func TestResponsesMatchOpenAPISchema(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	doc := call(t, "GET", at+"/openapi.json", "").body
	for _, c := range []struct {
		method, path, body string
		status             int
		field              string
		want               any
	}{
		{"POST", "/v1/alloc", `{"key":"42"}`, 200, "first", 1.0},
		{"POST", "/v1/alloc", `{"key":"42","n":3}`, 200, "prev", 1.0},
		{"POST", "/v1/alloc", `{"space":"conv","key":"si_1_2","request_id":"6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11"}`, 200, "replayed", false},
		{"POST", "/v1/alloc", `{"space":"conv","key":"si_1_2","request_id":"6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11"}`, 200, "replayed", true},
		{"POST", "/v1/alloc", `{"keys":["1","2","3"]}`, 200, "failed", 0.0},
		{"GET", "/v1/current?key=42", "", 200, "current", 4.0},
		{"GET", "/v1/current?key=42&key=43", "", 200, "failed", 0.0},
		{"GET", "/v1/diff?key=42&last=1", "", 200, "missing", 3.0},
		{"GET", "/v1/gaps?key=42", "", 200, "key", "42"},
		{"POST", "/v1/current", `{"key":"42"}`, 200, "current", 4.0},
		{"POST", "/v1/diff", `{"key":"42","last":"1"}`, 200, "missing", 3.0},
		{"POST", "/v1/diff", `{"keys":["42","43"],"last":[1,"7"]}`, 200, "failed", 0.0},
		{"POST", "/v1/gaps", `{"keys":["42"]}`, 200, "failed", 0.0},
		{"POST", "/v1/diff", `{"keys":["42","43"],"last":1}`, 400, "may_have_allocated", false},
		{"POST", "/v1/diff", `{"key":"42"}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/diff", `{"key":"42","last":null}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/current", `{"key":"42","last":1}`, 400, "kind", "invalid_argument"},
		{"GET", "/v1/routes", "", 200, "map_version", 1.0},
		{"GET", "/v1/route?space=conv&key=si_1_2", "", 200, "set", "s1"},
		{"POST", "/v1/advance", `{"key":"50","to":7}`, 200, "raised", true},
		{"POST", "/v1/advance", `{"key":"50","to":3}`, 200, "current", 7.0},
		{"POST", "/v1/advance", `{"key":"50","to":9,"if_none":true}`, 200, "raised", false},
		{"POST", "/v1/advance", `{"keys":["50","51"],"to":"9"}`, 200, "failed", 0.0},
		{"GET", "/v1/status", "", 200, "cluster", "dev"},
		{"POST", "/v1/admin/drain", `{"node":"a2"}`, 200, "lost", 0.0},
		{"POST", "/v1/admin/undrain", `{"node":"a2"}`, 200, "draining", false},
		{"POST", "/v1/admin/rebalance", `{"dry_run":true}`, 200, "dry_run", true},

		{"POST", "/v1/alloc", `{"key":"abc"}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/alloc", `{"key":"42","n":0}`, 400, "may_have_allocated", false},
		{"POST", "/v1/alloc", `{"key":"42","request-id":"x"}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/alloc", `{"key":"` + strings.Repeat("1", 300<<10) + `"}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/alloc", `{"space":"none","key":"1"}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/advance", `{"key":"50"}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/advance", `{"key":"50","to":-1}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/advance", `{"key":"50","to":1.5e18}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/alloc?numbers=text", `{"key":"42"}`, 400, "may_have_allocated", false},
		{"POST", "/v1/alloc", `{"key":"42","request_id":"00000000-0000-0000-0000-000000000000"}`, 400, "kind", "invalid_argument"},
		{"GET", "/v1/current", "", 400, "kind", "invalid_argument"},
		{"GET", "/v1/current?key=abc", "", 400, "may_have_allocated", false},
		{"GET", "/v1/diff?key=42&last=-1", "", 400, "kind", "invalid_argument"},
		{"GET", "/v1/watch?key=abc", "", 400, "kind", "invalid_argument"},
		{"POST", "/v1/admin/drain", `{"node":"nobody"}`, 400, "kind", "invalid_argument"},
		{"POST", "/v1/admin/abort", `{"id":"7"}`, 400, "kind", "invalid_argument"},
		{"GET", "/v1/top", "", 200, "", nil},
		{"GET", "/v1/top?limit=101", "", 400, "kind", "invalid_argument"},
		{"GET", "/v1/nothing", "", 404, "kind", "not_found"},
	} {
		a := call(t, c.method, at+c.path, c.body)
		name := c.method + " " + c.path + " " + c.body[:min(len(c.body), 60)]
		if a.status != c.status || a.body[c.field] != c.want {
			t.Errorf("%s: %d %v, want %d with %s %v", name, a.status, a.body, c.status, c.field, c.want)
		}
		if a.status == 200 {
			path, _, _ := strings.Cut(c.path, "?")
			check(t, name, doc, a.body, dig(doc, "paths", path, strings.ToLower(c.method), "responses", "200", "content", "application/json", "schema"))
			continue
		}
		if a.kind != "application/problem+json" {
			t.Errorf("%s: a problem of type %q", name, a.kind)
		}
		check(t, name, doc, a.body, dig(doc, "components", "schemas", "Problem"))
	}
}

func TestWatchStreamsNewNumbers(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	resp, err := http.Get(at + "/v1/watch?space=conv&key=a&key=b")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got := resp.Header.Get("Content-Type"); got != "text/event-stream" {
		t.Fatalf("a stream of type %q", got)
	}
	if got := resp.Header.Get("X-Accel-Buffering"); got != "no" {
		t.Errorf("X-Accel-Buffering is %q, so nginx would hold the events back", got)
	}
	lines := bufio.NewScanner(resp.Body)
	until := func(want string) {
		t.Helper()
		for lines.Scan() {
			if lines.Text() == want {
				return
			}
		}
		t.Fatalf("the stream ended without %s: %v", want, lines.Err())
	}
	until(`data: {"key":"b","current":0}`)
	call(t, "POST", at+"/v1/alloc", `{"space":"conv","key":"b","n":5}`)
	until(`data: {"key":"b","current":5}`)
}

func TestStatusAnswersWithoutAQuorum(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, at := start(t)
	call(t, "GET", at+"/v1/status", "")
	c.Store(1).Kill()
	c.Store(2).Kill()
	var advice map[string]any
	testenv.EventuallySucceeds(t, 20*time.Second, func() error {
		s := call(t, "GET", at+"/v1/status", "").body
		set := s["sets"].([]any)[0].(map[string]any)
		if all := s["advice"].([]any); len(all) > 0 {
			advice = all[0].(map[string]any)
		}
		if set["served"] == false && advice != nil && strings.Contains(advice["what"].(string), "no quorum: 2 of 3 stores are unreachable (n2, n3)") {
			return nil
		}
		return fmt.Errorf("the status does not say that the quorum is lost, but %v", advice)
	})
}
