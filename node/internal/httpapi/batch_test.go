package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// outcomes lists one field of each result, or the kind of its error.
func outcomes(a answer, field string) string {
	var all []string
	results, _ := a.body["results"].([]any)
	for _, r := range results {
		result := r.(map[string]any)
		if problem := dig(result, "error"); problem != nil {
			all = append(all, problem["kind"].(string))
		} else {
			all = append(all, fmt.Sprint(result[field]))
		}
	}
	return strings.Join(all, " ")
}

func TestPartialRequestServesItsValidKeys(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	doc := call(t, "GET", at+"/openapi.json", "").body
	for _, c := range []struct{ path, body, field, want string }{
		{"/v1/alloc", `"keys":["a","b","a"],"counts":[2,5,1]`, "first", "1 1 3"},
		{"/v1/alloc", `"partial":true,"timeout_ms":3000,"keys":["","a","b","b","b"],"counts":[1,1,0,-1,2]`, "first", "invalid_argument 4 invalid_argument invalid_argument 6"},
		{"/v1/alloc", `"partial":true,"keys":["a","a","a"],"request_ids":["","x","x"]`, "first", "invalid_argument 5 5"},
		{"/v1/alloc", `"partial":true,"keys":[""]`, "first", "invalid_argument"},
		{"/v1/current", `"partial":true,"keys":["a","","b"]`, "current", "5 invalid_argument 7"},
		{"/v1/diff", `"partial":true,"keys":["","a","a","b"],"last":[0,-1,1,5]`, "missing", "invalid_argument invalid_argument 4 2"},
		{"/v1/diff", `"partial":true,"keys":[""],"last":[0]`, "missing", "invalid_argument"},
		{"/v1/advance", `"partial":true,"keys":["","b"],"to":9`, "before", "invalid_argument 7"},
		{"/v1/gaps", `"partial":true,"keys":["","a"]`, "gaps", "invalid_argument []"},
	} {
		a := call(t, "POST", at+c.path, `{"space":"conv",`+c.body+`}`)
		if got := outcomes(a, c.field); got != c.want || a.body["failed"] != float64(strings.Count(c.want, "invalid")) {
			t.Errorf("%s %s: got %v, want %s", c.path, c.body, a.body, c.want)
		}
		check(t, c.body, doc, a.body, dig(doc, "paths", c.path, "post", "responses", "200", "content", "application/json", "schema"))
	}
	for _, body := range []string{
		`"keys":["a",""]`, `"keys":["a","b"],"counts":[1,0]`, `"partial":true,"keys":["a"],"counts":[1,1]`, `"partial":true,"keys":["a"],"counts":[1],"n":1`,
	} {
		if a := call(t, "POST", at+"/v1/alloc", `{"space":"conv",`+body+`}`); a.status != http.StatusBadRequest {
			t.Errorf("%s: %d %v", body, a.status, a.body)
		}
	}
	if a := call(t, "GET", at+"/v1/current?space=conv&key=a", ""); a.body["current"] != 5.0 {
		t.Errorf("a refused request allocated: %v", a.body)
	}
}

func TestTimeoutAlsoEndsTheWaitForACommit(t *testing.T) {
	testenv.Slow(t)
	c, at := startWithExactSpace(t)
	call(t, "POST", at+"/v1/alloc", `{"space":"thread","key":"a"}`)
	c.Store(1).Kill()
	c.Store(2).Kill()
	start := time.Now()
	a := call(t, "POST", at+"/v1/alloc", `{"space":"thread","key":"a","timeout_ms":100}`)
	if took := time.Since(start); a.status < http.StatusTooManyRequests || took > 4*time.Second { // the node's own limit is 5 s
		t.Errorf("after %v: %d %v", took, a.status, a.body)
	}
}

func TestErrorsNameTheCauseWithoutEchoingLargeInput(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	large := strings.Repeat("x", 200<<10)
	for _, c := range []struct{ path, body, want string }{
		{"/v1/alloc", `{"key":"` + large + large + `"}`, "limit of 256 KiB"},
		{"/v1/ids/segment", `{"name":"` + large + `"}`, "limit of 4 KiB"},
		{"/v1/alloc", `{"key":"alice"}`, `space \"uid\" has numeric keys`},
		{"/v1/alloc", `{"key":"` + large + `"}`, "uid of 204800 bytes"},
		{"/v1/alloc", `{"space":"conv","partial":true,"keys":["` + large + `"]}`, "at most 128"},
		{"/v1/alloc", `{"space":"rooms","key":"a"}`, `no space \"rooms\"`},
		{"/v1/alloc", `{"key":"1","n":1000001}`, "1 to 1000000"},
		{"/v1/alloc", `{"` + large + `":1}`, "unknown field"},
		{"/v1/diff", `{"key":"1","last":"` + large + `"}`, "invalid"},
		{"/v1/watch", `{"key":"1","heartbeat_ms":5}`, "100 to 1000"},
	} {
		text, _ := json.Marshal(call(t, "POST", at+c.path, c.body).body)
		if len(text) > 1000 || !strings.Contains(string(text), c.want) {
			t.Errorf("%s %.40s: %d bytes without %s: %.300s", c.path, c.body, len(text), c.want, text)
		}
	}
}

func TestRequestForAnotherClusterIsRefused(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	const header = "Seqsvr-Cluster-Id"
	resp, err := http.Get(at + "/v1/current?key=1")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	id := resp.Header.Get(header)
	if want := call(t, "GET", at+"/v1/status", "").body["cluster_id"]; id != want {
		t.Errorf("the header names cluster %q, want %q", id, want)
	}
	a := call(t, "POST", at+"/v1/alloc", `{"key":"1"}`, header, "other")
	if a.status != http.StatusMisdirectedRequest || a.body["kind"] != "wrong_cluster" {
		t.Errorf("for another cluster: %d %v", a.status, a.body)
	}
	doc := call(t, "GET", at+"/openapi.json", "").body
	check(t, "wrong cluster", doc, a.body, dig(doc, "components", "schemas", "Problem"))
	if a := call(t, "POST", at+"/v1/alloc", `{"key":"1"}`, header, id); a.body["first"] != 1.0 {
		t.Errorf("for this cluster: %v", a.body)
	}
}

func TestKeyThatLooksLikeAFieldIsNotQuoted(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	a := call(t, "POST", at+"/v1/alloc?numbers=string", `{"space":"conv","key":"\"first\":1,\\"}`)
	if a.body["key"] != `"first":1,\` || a.body["first"] != "1" {
		t.Errorf("got %v", a.body)
	}
}
