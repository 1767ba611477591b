package httpapi_test

import (
	"bufio"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestResponsesEncodeNumbersAsStringsOnRequest(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	// The key is named `"first":1`, to check that the server does not quote numbers inside strings.
	expand := strings.NewReplacer("KEY", `"key":"\"first\":1"`, "BIG", "154181560360603648").Replace
	query := "?numbers=string&last=1&space=conv&key=" + url.QueryEscape(`"first":1`)
	for _, c := range []struct{ method, path, body, want string }{
		{"POST", "advance", `{"space":"conv",KEY,"to":"BIG1"}`, `{KEY,"before":"0","current":"BIG1","raised":true}`},
		{"POST", "alloc", `{"space":"conv",KEY,"n":"2"}`, `{KEY,"first":"BIG2","count":"2","prev":"BIG1","discontinuity":true,"replayed":false,"hole":{"from":"1","to":"BIG1"}}`},
		{"POST", "advance", `{"space":"conv","keys":["b"],"to":BIG1}`, `{"results":[{"key":"b","before":"0","current":"BIG1","raised":true}],"failed":0}`},
		{"GET", "current", "", `{KEY,"current":"BIG3"}`},
		{"GET", "diff", "", `{KEY,"last":"1","current":"BIG3","missing":"BIG2","in_holes":"BIG0"}`},
		{"GET", "gaps", "", `{KEY,"gaps":[{"from":"1","to":"BIG1",`},
		{"GET", "watch", "", `data: {KEY,"current":"BIG3"}`},
	} {
		r, _ := http.NewRequest(c.method, at+"/v1/"+c.path+query, strings.NewReader(expand(c.body)))
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for lines := bufio.NewScanner(resp.Body); !strings.Contains(got, "{") && lines.Scan(); {
			got = lines.Text()
		}
		resp.Body.Close()
		if !strings.HasPrefix(got, expand(c.want)) {
			t.Errorf("%s:\n got %s\nwant %s", c.path, got, expand(c.want))
		}
	}
}

func TestPostRejectsQueryParametersThatConflictWithBody(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	for _, c := range []struct{ path, body, want string }{
		{"alloc?space=conv", `{"key":"55"}`, "space is in the query"},
		{"alloc?n=10", `{"key":"55"}`, "n is in the query"},
		{"alloc?request_id=abc", `{"key":"55"}`, "request_id is in the query"},
		{"advance?if_none=true", `{"key":"55","to":500}`, "if_none is in the query"},
		{"ids/snowflake?count=2", `{}`, "count is in the query"},
		{"alloc", `{"key":55}`, "key cannot be a JSON number"},
		{"alloc?space=uid&n=2&trace=x", `{"key":"55","n":2}`, `"first":1,`},
	} {
		resp, err := http.Post(at+"/v1/"+c.path, "application/json", strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if !strings.Contains(string(got), c.want) {
			t.Errorf("%s: got %s, want %s", c.path, got, c.want)
		}
	}
}
