package httpd

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
)

func TestEveryRouteHasAccessRule(t *testing.T) {
	for _, r := range routes(Config{Pprof: true}, nil) {
		if access.RuleOf(access.HTTP, r.pattern) == access.RuleOf(access.HTTP, "GET /nowhere") {
			t.Errorf("%s has no rule", r.pattern)
		}
	}
}
