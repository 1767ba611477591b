package httpapi_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/node/internal/httpapi"
)

func TestAllocResponseReportsUncertainOutcomeAndSkippedNumbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, 1)
		sdk := cluster.Client(t)
		api := httpapi.New(configWith(sdk))
		post := func(body string) (int, map[string]any) {
			w := httptest.NewRecorder()
			api.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "http://127.0.0.1/v1/alloc", strings.NewReader(body)))
			var v map[string]any
			if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil {
				t.Fatal(err)
			}
			return w.Code, v
		}
		for kind, want := range map[client.Kind]struct {
			status int
			kind   string
			may    bool
		}{
			client.KindUnknownResult: {http.StatusGatewayTimeout, "unknown_result", true},
			client.KindBusy:          {http.StatusTooManyRequests, "busy", false},
			client.KindExhausted:     {http.StatusConflict, "exhausted", false},
		} {
			cluster.Fail(client.UID(42), kind)
			status, p := post(`{"key":"42"}`)
			if status != want.status || p["kind"] != want.kind || p["may_have_allocated"] != want.may {
				t.Errorf("%v: %d %v", kind, status, p)
			}
			// A failure of one key must not discard the results of the other keys.
			if status, all := post(`{"keys":["42","43"]}`); status != http.StatusOK || all["failed"] != 1.0 {
				t.Errorf("%v with another key: %d %v", kind, status, all)
			}
		}
		cluster.Fail(client.UID(42), client.KindRequestIDExpired)
		if status, p := post(`{"key":"42","request_id":"e55e951d-007a-8000-8000-000000010005"}`); status != http.StatusConflict || p["kind"] != "request_id_expired" {
			t.Errorf("an expired request ID: %d %v", status, p)
		}
		cluster.Heal(client.UID(42))
		cluster.Skip(client.UID(7), 100)
		if _, a := post(`{"key":"7"}`); a["discontinuity"] != true || dig(a, "hole")["to"] != 100.0 {
			t.Errorf("a number after a gap: %v", a)
		}
	})
}
