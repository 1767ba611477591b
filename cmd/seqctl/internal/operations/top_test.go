package operations

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
)

func TestNodeWithoutASlowLogIsNotReportedAsDown(t *testing.T) {
	report := &traffic.Report{Missing: []traffic.Missing{{Node: "n2", Cause: "connection refused"}}, NoSlowLog: []string{"n3"}}
	const down = "the lists lack the requests of n2: connection refused"
	if err := incomplete(report, true); err == nil || !strings.HasPrefix(err.Error(), down+"; and of n3: a node logs no slow requests") {
		t.Errorf("with --slow: %v", err)
	}
	if err := incomplete(report, false); err == nil || err.Error() != down {
		t.Errorf("without --slow: %v", err)
	}
}
