package httpapi_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

type events struct {
	t     *testing.T
	lines *bufio.Scanner
}

// openWatch starts a stream that fails after a minute.
func openWatch(t *testing.T, method, url, body string) events {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r) //nolint:bodyclose // closed by the cleanup
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return events{t, bufio.NewScanner(resp.Body)}
}

func (e events) until(prefix string) {
	e.t.Helper()
	var lastData string // a server that ends a stream says why
	for e.lines.Scan() {
		if strings.HasPrefix(e.lines.Text(), prefix) {
			return
		}
		if strings.HasPrefix(e.lines.Text(), "data:") {
			lastData = e.lines.Text()
		}
	}
	e.t.Fatalf("the stream ended without %s, after %q: %v", prefix, lastData, e.lines.Err())
}

// rest returns the lines up to the end of the stream, which the server must bring about.
func (e events) rest() (text string) {
	e.t.Helper()
	for e.lines.Scan() {
		text += e.lines.Text() + "\n"
	}
	if err := e.lines.Err(); err != nil {
		e.t.Fatalf("the stream did not end: %v", err)
	}
	return text
}

// startWithExactSpace starts a cluster with the ordinary space conv and the exact space thread.
func startWithExactSpace(t *testing.T) (*cluster.Cluster, string) {
	t.Helper()
	c := cluster.StartFor(t, cluster.Options{HTTP: "127.0.0.1:0", Spaces: append(terms.DefaultSpaces(), terms.Space{
		ID: 7, Name: "thread", Kind: terms.KindName, Exact: true,
	})})
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	return c, "http://" + c.Endpoints().HTTP
}

func TestWatchByPostTakesManyKeysAndRefusesInvalidOnesAlone(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := startWithExactSpace(t)
	keys := []string{""}
	for i := range 3000 {
		keys = append(keys, fmt.Sprintf("conversation-%d", i))
	}
	list, _ := json.Marshal(keys)
	for _, space := range []string{"conv", "thread"} {
		w := openWatch(t, "POST", at+"/v1/watch", fmt.Sprintf(`{"space":%q,"partial":true,"heartbeat_ms":1000,"keys":%s}`, space, list))
		w.until(`data: {"key":"","error":{"title":"Bad Request"`)
		w.until(`data: {"key":"conversation-2999","current":0}`)
		call(t, "POST", at+"/v1/alloc", fmt.Sprintf(`{"space":%q,"key":"conversation-2999","n":5}`, space))
		w.until(`data: {"key":"conversation-2999","current":5}`)
		w.until(":")
	}
	if text := openWatch(t, "POST", at+"/v1/watch", `{"partial":true,"keys":["x"]}`).rest(); !strings.Contains(text, "invalid_argument") {
		t.Errorf("a watch without a valid key sent %q", text)
	}
}

func TestWatchEndsWhenItsNodeStaysUnready(t *testing.T) {
	testenv.Slow(t)
	c, at := startWithExactSpace(t)
	watches := []events{
		openWatch(t, "GET", at+"/v1/watch?space=conv&key=a", ""),
		openWatch(t, "GET", at+"/v1/watch?space=thread&key=a", ""),
		openWatch(t, "POST", at+"/v1/watch", `{"space":"thread","keys":["a"],"heartbeat_ms":1000}`),
	}
	for _, w := range watches {
		w.until(`data: {"key":"a","current":0}`)
	}
	for n := range 3 {
		c.Store(n).Kill()
	}
	for i, w := range watches {
		text := w.rest()
		if !strings.Contains(text, "event: problem") || !strings.Contains(text, "watch on another node") {
			t.Errorf("watch %d does not say why it ended: %q", i, text)
		}
	}
}

func TestStoppingNodeServesAWatchUntilItHasMoved(t *testing.T) {
	testenv.Long(t)
	c, at := startWithExactSpace(t)
	url := at + "/v1/watch?space=thread&key=a&handover=true"
	w := openWatch(t, "GET", url, "")
	w.until(`data: {"key":"a","current":0}`)
	// The node's patience grows with its keys.
	many, err := json.Marshal(map[string]any{"space": "thread", "keys": slices.Repeat([]string{"b"}, 30_000)})
	testenv.Must(t, err)
	openWatch(t, "POST", at+"/v1/watch", string(many)).until("data:")

	stopped := make(chan error, 1)
	go func() { stopped <- c.Alloc(0).Server.Stop(context.Background()) }()
	w.until("event: leaving")
	openWatch(t, "POST", at+"/v1/alloc", `{"space":"thread","key":"a"}`).rest()
	w.until(`data: {"key":"a","current":1}`)
	if text := openWatch(t, "GET", url, "").rest(); !strings.Contains(text, "this node is stopping") {
		t.Errorf("a new stream got %q", text)
	}
	testenv.Must(t, <-stopped)
}

// untilPosition returns the next position, and the lines before it.
func (e events) untilPosition() (position, before string) {
	e.t.Helper()
	for e.lines.Scan() {
		if rest, ok := strings.CutPrefix(e.lines.Text(), `data: {"position":"`); ok {
			return strings.TrimSuffix(rest, `"}`), before
		}
		before += e.lines.Text() + "\n"
	}
	e.t.Fatalf("the stream ended without a position: %s%v", before, e.lines.Err())
	return "", ""
}

func TestResumedWatchReportsOnlyTheChangesOfItsKeys(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, at := startWithExactSpace(t)
	alloc := func(key string) {
		reply := openWatch(t, http.MethodPost, at+"/v1/alloc", `{"space":"thread","key":"`+key+`"}`).rest()
		if !strings.Contains(reply, `"first"`) {
			t.Fatal(reply)
		}
	}
	watch := func(query string) events { return openWatch(t, http.MethodGet, at+"/v1/watch?space=thread&"+query, "") }
	const keys = "key=a&key=idle&key=busy&resume="
	alloc("idle")
	// All streams of a space have the same positions. This one keeps the other keys' values out of the node.
	position, _ := watch("key=a&resume=new").untilPosition()
	alloc("busy")
	alloc("foreign")

	resumed := watch(keys + position)
	alloc("a")
	resumed.until(`: watching`)
	_, got := resumed.untilPosition()
	for !strings.Contains(got, `"key":"busy","current":1`) || !strings.Contains(got, `"key":"a","current":1`) {
		_, more := resumed.untilPosition()
		got += more
	}
	if strings.Contains(got, "idle") || strings.Contains(got, "foreign") {
		t.Errorf("the resumed stream has\n%s", got)
	}
	_, index, _ := strings.Cut(position, "-")
	if _, got := watch(keys + "1-" + index).untilPosition(); !strings.Contains(got, `"key":"idle","current":1`) {
		t.Errorf("after a position of another history, the stream has only\n%s", got)
	}
	if got := watch(keys + "7").rest(); !strings.Contains(got, "want new") {
		t.Errorf("an invalid position gets %s", got)
	}
}
