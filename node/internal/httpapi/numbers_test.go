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
	keyQuery := "&space=conv&key=" + url.QueryEscape(`"first":1`)
	queries := map[string]string{"current": keyQuery, "diff": keyQuery + "&last=1", "gaps": keyQuery, "watch": keyQuery}
	for _, c := range []struct{ method, path, body, want string }{
		{"POST", "advance", `{"space":"conv",KEY,"to":"BIG1"}`, `{KEY,"before":"0","current":"BIG1","raised":true}`},
		{"POST", "alloc", `{"space":"conv",KEY,"n":"2"}`, `{KEY,"first":"BIG2","count":"2","prev":"BIG1","discontinuity":true,"replayed":false,"hole":{"from":"1","to":"BIG1"}}`},
		{"POST", "advance", `{"space":"conv","keys":["b"],"to":BIG1}`, `{"results":[{"key":"b","before":"0","current":"BIG1","raised":true}],"failed":0}`},
		{"GET", "current", "", `{KEY,"current":"BIG3"}`},
		{"GET", "diff", "", `{KEY,"last":"1","current":"BIG3","missing":"BIG2","in_holes":"BIG0"}`},
		{"GET", "gaps", "", `{KEY,"gaps":[{"from":"1","to":"BIG1",`},
		{"GET", "watch", "", `data: {KEY,"current":"BIG3"}`},
	} {
		r, _ := http.NewRequest(c.method, at+"/v1/"+c.path+"?numbers=string"+queries[c.path], strings.NewReader(expand(c.body)))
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

func TestRequestsThatCouldGetAWrongNumberAreRefused(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	for _, c := range []struct{ request, body, want string }{
		{"POST alloc?space=conv", `{"key":"55"}`, "space is in the query"},
		{"POST alloc?n=10", `{"key":"55"}`, "n is in the query"},
		{"POST alloc?requestId=abc", `{"key":"55"}`, "requestId is in the query"},
		{"POST advance?if_none=true", `{"key":"55","to":500}`, "if_none is in the query"},
		{"POST ids/snowflake?count=2", `{}`, "count is in the query"},
		{"POST admin/rebalance?dry_run=true", `{}`, "dry_run is in the query"},
		{"POST alloc", `{"key":55}`, "key cannot be a JSON number"},
		{"POST alloc", `{"key":"055"}`, "leading zeros: write it as 55"},
		{"POST alloc", `{"keys":["55","56","55"],"request_id":"batch"}`, "appears twice"},
		{"GET diff?Space=conv&key=55&last=0", "", "unknown query parameter"},
		{"GET current?key=55&space=uid&space=conv", "", "give it once"},
		{"GET current?key=55&space=conv;", "", "invalid query string"},
		{"GET current?key=55", `{"space":"conv"}`, "takes no body"},
		{"GET events?since=1", "", "unknown query parameter"},
		// None of the above has allocated.
		{"POST alloc", `{"keys":["55","0"],"request_id":"batch"}`, `"key":"55","first":1,`},
		{"POST alloc", `{"keys":["55","55"],"request_ids":["a","b"]}`, `"first":3,`},
		{"POST alloc", `{"keys":["55","55"]}`, `"first":5,`},
		{"GET diff?space=uid&key=55&last=0&key=0&last=0", "", `"failed":0`},
		// Only the numbers that JavaScript would round become strings.
		{"POST advance", `{"key":"7","to":9007199254740991,"force":true}`, `"current":9007199254740991,`},
		{"POST alloc", `{"key":"7"}`, `"first":"9007199254740992","count":1,"prev":9007199254740991,`},
		{"GET current?key=7&numbers=number", "", `"current":9007199254740992}`},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		r, _ := http.NewRequest(method, at+"/v1/"+path, strings.NewReader(c.body))
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if !strings.Contains(string(got), c.want) {
			t.Errorf("%s %s: got %s, want %s", c.request, c.body, got, c.want)
		}
	}
}
