package httpapi_test

import (
	"context"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/internal/httpapi"
	"github.com/seqsvr/seqsvr/node/internal/remote"
	"github.com/seqsvr/seqsvr/router"
)

type clusterID string

func (id clusterID) ClusterID() string { return string(id) }

// configWith returns the configuration of a node without routes, whose keys are all served by sdk.
func configWith(sdk *client.Client) httpapi.Config {
	dial := func(context.Context) (*client.Client, error) { return sdk, nil }
	return httpapi.Config{
		Pipeline: dispatch.New(dispatch.Config{Remote: remote.SDK(dial), MaxCount: math.MaxUint32, MaxWait: 5 * time.Second}),
		Client:   dial, Dialer: rpc.Dialer{Cluster: clusterID("id-1")}, Provisional: func() bool { return false },
		Routes: &httpapi.RouteSource{Hub: router.NewHub(nil), Own: func() (set, leader string) { return "", "" }},
	}
}

func TestProvisionalNodeNamesItsClusterOnlyWithAResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, 1)
		sdk := cluster.Client(t)
		cluster.Fail(client.UID(2), client.KindNotReady)
		cfg := configWith(sdk)
		cfg.Provisional = func() bool { return true }
		api := httpapi.New(cfg)
		vote := httptest.NewRecorder()
		api.ServeHTTP(vote, httptest.NewRequest(http.MethodHead, "http://127.0.0.1/v1/", nil))
		if got := vote.Header().Get("Seqsvr-Cluster-Id"); got != "" {
			t.Errorf("the node votes for cluster %q", got)
		}
		for body, want := range map[string]string{
			`{"key":"1"}`: "id-1", `{"keys":["1","2"]}`: "id-1", `{"key":"2"}`: "", `{"keys":["2"]}`: "",
		} {
			w := httptest.NewRecorder()
			api.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "http://127.0.0.1/v1/alloc", strings.NewReader(body)))
			if got := w.Header().Get("Seqsvr-Cluster-Id"); got != want {
				t.Errorf("%s: the response names cluster %q, want %q: %s", body, got, want, w.Body)
			}
		}
	})
}
