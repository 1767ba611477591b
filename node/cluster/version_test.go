package cluster

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestClusterIsReadyOnlyAfterAllSetsRunLatestVersion(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, m := range StartFor(t, Options{Sets: 3, Stores: 1, Allocs: 1, Sections: 8}).allocs {
		if version := m.node.ClusterVersion(); version != state.MaxVersion {
			t.Errorf("%s is ready at cluster version %d", m.id, version)
		}
	}
}
