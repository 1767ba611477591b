package httpapi_test

import (
	"bufio"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestSameRequestIDIsDeduplicatedAcrossBodyHeaderAndSDK(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, at := start(t)
	sdk, err := client.Dial(t.Context(), c.Addrs())
	if err != nil {
		t.Fatal(err)
	}
	defer sdk.Close()
	for _, text := range []string{"9007199254740993", `a "b" \c`, "order-2026-17"} {
		if _, err := sdk.Alloc(t.Context(), client.UID(1), client.WithRequestIDText(text)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := sdk.Alloc(t.Context(), client.UID(1), client.WithRequestIDText("")); err == nil {
		t.Error("an empty request ID was accepted")
	}
	for _, q := range []struct {
		fields, header string
		first          float64 // expected number, or 0 if the request must be rejected
	}{
		{`,"request_id":9007199254740993`, "", 1},
		{`,"request_id":"9007199254740993"`, "", 1},
		{`,"request_ids":[9007199254740993]`, "", 1},
		{``, "9007199254740993", 1},
		{`,"request_id":null`, `"a \"b\" \\c"`, 2},
		{`,"request_id":"order-2026-17"`, "added by a gateway", 3},
		{`,"request_id":"e38ab4e5"`, "", 4},
		{`,"n":2`, "order-2026-17", 0},
		{``, `""`, 0},
		{``, `"unclosed`, 0},
		{``, strings.Repeat("x", 256), 0},
		{`,"request_id":1e21`, "", 0},
		{`,"request_id":true`, "", 0},
		{`,"request_ids":[""]`, "", 0},
		{`,"request_ids":[]`, "", 0},
		{`,"request_ids":["a","b"]`, "", 0},
		{`,"request_ids":["a"],"request_id":"a"`, "", 0},
		{``, "", 5},
	} {
		var header []string
		if q.header != "" {
			header = []string{"Idempotency-Key", q.header}
		}
		a := call(t, "POST", at+"/v1/alloc", `{"key":"1"`+q.fields+`}`, header...)
		if first, _ := a.body["first"].(float64); first != q.first || (a.status == 400) != (q.first == 0) {
			t.Errorf("%s with the header %q: got %d %v, want number %v", q.fields, q.header, a.status, a.body, q.first)
		}
	}

	for _, batch := range [][2]string{
		{`{"keys":["7","7","8"],"request_ids":["a","b",3]}`, "[1 2 1]"},
		{`{"keys":["8","7","7"],"request_ids":["3","c","a"]}`, "[1 3 1]"},
	} {
		var firsts []any
		for _, r := range call(t, "POST", at+"/v1/alloc", batch[0]).body["results"].([]any) {
			firsts = append(firsts, r.(map[string]any)["first"])
		}
		if fmt.Sprint(firsts) != batch[1] {
			t.Errorf("%s: got %v, want %s", batch[0], firsts, batch[1])
		}
	}
}

func TestIdleWatchStreamSendsHeartbeats(t *testing.T) {
	testenv.Slow(t)
	_, at := start(t)
	for query, want := range map[string]string{"": ":", "&heartbeat=event": "event: heartbeat"} {
		resp, err := http.Get(at + "/v1/watch?key=1" + query)
		if err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(resp.Body)
		for lines.Scan() && lines.Text() != want {
		}
		if lines.Text() != want {
			t.Errorf("%q: the stream ended without %q", query, want)
		}
		resp.Body.Close()
	}
}
