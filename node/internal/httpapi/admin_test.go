package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestAdminRequestsReachSetThatOwnsNoKeys(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := cluster.StartFor(t, cluster.Options{Sets: 2, Stores: 1, Allocs: 2, HTTP: "127.0.0.1:0"})
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	url := "http://" + c.Endpoints().HTTP
	post := func(action, body string, status int, want string) {
		t.Helper()
		// Retry, because the node may not know about the second Set yet.
		testenv.EventuallySucceeds(t, 20*time.Second, func() error {
			a := call(t, "POST", url+"/v1/admin/"+action, body)
			if a.status == status && strings.Contains(fmt.Sprint(a.body), want) {
				return nil
			}
			return fmt.Errorf("%s %s: %d %v, want %d with %q", action, body, a.status, a.body, status, want)
		})
	}
	post("drain", `{"node":"a3"}`, 200, "node:a3")
	post("undrain", `{"node":"a3"}`, 200, "node:a3")
	post("rebalance", `{"set":"s1","dry_run":true}`, 200, "dry_run:true")
	post("rebalance", `{"set":"s9"}`, 400, `there is no Set "s9"`)
	post("drain", `{"node":"nobody"}`, 400, "there is no allocsvr")
	// Stop the first Set, to prove that the second Set answers the request.
	c.Store(0).Kill()
	post("rebalance", `{"set":"s2","dry_run":true}`, 200, "dry_run:true")
	if a := call(t, "POST", url+"/v1/admin/rebalance", `{}`); a.status < 500 || !strings.Contains(fmt.Sprint(a.body), "a majority of") {
		t.Errorf("rebalance of a Set without a quorum: %d %v", a.status, a.body)
	}
}
