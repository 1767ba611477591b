package httpapi_test

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/node/internal/httpapi"
)

// The extra routes listed here are served by every node's HTTP server, outside this package.
func TestEveryRouteHasAnAccessRule(t *testing.T) {
	served := append(httpapi.Patterns(), "GET /healthz", "GET /readyz", "GET /version", "GET /metrics", "GET /targets",
		"/debug/pprof/", "/debug/pprof/cmdline", "/debug/pprof/profile", "/debug/pprof/symbol", "/debug/pprof/trace")
	slices.Sort(served)
	if err := access.Complete(access.HTTP, served); err != nil {
		t.Error(err)
	}
}
