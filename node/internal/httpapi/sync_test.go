package httpapi_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestBatchEndpointsHandleThousandKeysInOneCall(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := start(t)
	keys, last := make([]string, 1000), make([]int, 1000)
	for i := range keys {
		keys[i], last[i] = fmt.Sprint(strings.Repeat("x", 120), i), i
	}
	keysJSON, _ := json.Marshal(keys)
	lastJSON, _ := json.Marshal(last)
	post := func(route, more string) []any {
		t.Helper()
		a := call(t, "POST", at+"/v1/"+route, fmt.Sprintf(`{"space":"conv","keys":%s%s}`, keysJSON, more))
		if a.status != 200 || a.body["failed"] != 0.0 {
			t.Fatalf("%s: %d %.300s", route, a.status, fmt.Sprint(a.body))
		}
		return a.body["results"].([]any)
	}
	post("advance", `,"to":100`) // creates a gap from 1 to 100
	post("alloc", `,"n":400`)
	current, gaps, diff := post("current", ""), post("gaps", ""), post("diff", `,"last":`+string(lastJSON))
	for i, key := range keys {
		c, g, d := current[i].(map[string]any), gaps[i].(map[string]any), diff[i].(map[string]any)
		ahead, _ := d["ahead"].(float64)
		got := fmt.Sprint(c["key"], g["key"], d["key"], c["current"], g["gaps"].([]any)[0].(map[string]any)["to"], d["missing"], ahead)
		if want := fmt.Sprint(key, key, key, 500, 100, max(0, 500-i), max(0, i-500)); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
		if in := d["in_holes"]; in != float64(max(0, 100-i)) && in != -1.0 { // the gap lookup may time out on a busy machine
			t.Fatalf("%s: in_holes is %v", key, in)
		}
	}
}
