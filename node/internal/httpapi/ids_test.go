package httpapi_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestIDsAreGeneratedAndParsedOverHTTP(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	doc := call(t, "GET", at+"/openapi.json", "").body
	described := func(method, path string) map[string]any {
		return dig(doc, "paths", path, method, "responses", "200", "content", "application/json", "schema")
	}
	for _, kind := range []string{"snowflake", "segment", "timeslot", "session", "uuid4", "uuid7"} {
		seen := map[any]bool{}
		for range 2 {
			made := call(t, "POST", at+"/v1/ids/"+kind, `{"count":200}`)
			check(t, kind, doc, made.body, described("post", "/v1/ids/{kind}"))
			all, _ := made.body["ids"].([]any)
			for _, id := range all {
				seen[id.(map[string]any)["id"]] = true
			}
		}
		if len(seen) != 400 {
			t.Errorf("%d distinct ids of kind %s, want 400", len(seen), kind)
		}
		for id := range seen {
			read := call(t, "GET", at+"/v1/ids/"+kind+"/"+id.(string), "")
			check(t, kind, doc, read.body, described("get", "/v1/ids/{kind}/{id}"))
			if read.status != 200 || read.body["kind"] != kind || read.body["id"] != id {
				t.Errorf("%s reads as %v", id, read.body)
			}
			break
		}
	}
	for _, c := range []struct{ method, path, body string }{
		{"POST", "snowflake", `{"above":5}`},
		{"POST", "segment", `{"above":-1}`},
		{"POST", "segment", `{"above":9223372036854775807}`},
		{"POST", "segment", `{"name":"` + strings.Repeat("x", 65) + `"}`},
		{"POST", "ulid", `{}`},
		{"POST", "snowflake", `{"count":0}`},
		{"POST", "uuid4", `{"count":10001}`},
		{"POST", "snowflake", `{"space":"uid"}`},
		{"POST", "segment", `{"space":"none"}`},
		{"POST", "timeslot", `{"time":"yesterday"}`},
		{"POST", "timeslot", `{"time":"2001-01-01T00:00:00Z"}`},
		{"GET", "session/XXXX", ""},
		{"GET", "uuid7/6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11", ""},
	} {
		a := call(t, c.method, at+"/v1/ids/"+c.path, c.body)
		if a.status != 400 || a.body["kind"] != "invalid_argument" || a.body["may_have_allocated"] != false {
			t.Errorf("%s %s %s: %d %v", c.method, c.path, c.body, a.status, a.body)
		}
	}
}

func TestNamedIDGeneratorsAreIndependentAndHonorMinimumValue(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	next := func(kind, body string) any {
		made := call(t, "POST", at+"/v1/ids/"+kind, body)
		if made.status != 200 {
			t.Fatalf("%s: %v", body, made.body)
		}
		return made.body["ids"].([]any)[0].(map[string]any)["id"]
	}
	for _, c := range []struct{ body, want string }{
		{`{}`, "1"},
		{`{"name":"orders","above":5000000}`, "5000001"},
		{`{"name":"orders","above":5000000}`, "5000002"},
		{`{"name":"orders"}`, "5000003"},
		{`{"name":"users","above":"70"}`, "71"},
		{`{}`, "2"},
	} {
		if got := next("segment", c.body); got != c.want {
			t.Errorf("%s: %v, want %s", c.body, got, c.want)
		}
	}
	// Use more names than a node caches, so that the first generator is evicted and recreated.
	first := next("timeslot", `{"name":"0"}`)
	for i := range 16 {
		next("timeslot", fmt.Sprintf(`{"name":"%d"}`, i+1))
	}
	if next("timeslot", `{"name":"0"}`) == first {
		t.Errorf("%v was repeated", first)
	}
}
