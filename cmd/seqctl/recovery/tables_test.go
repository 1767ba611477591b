package recovery

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestFilesAreRefusedForASetThatWouldAddTheMarginAnyway(t *testing.T) {
	r, flags := &restoring{sets: make([]answers.Set, 1)}, pflag.NewFlagSet("restore", pflag.ContinueOnError)
	r.counters.Declare(flags)
	testenv.Must(t, flags.Set("counters", "chat=tables.go"))
	testenv.Must(t, r.counters.Open())
	defer r.counters.Close()
	set := &r.sets[0]
	set.Closed, set.ClusterVersion = status.FoundClosed, state.ExemptVersion
	testenv.Must(t, r.checkSetsTakeTables())
	set.ClusterVersion--
	if err := r.checkSetsTakeTables(); !strings.Contains(fmt.Sprint(err), "needs cluster version 10") {
		t.Error(err)
	}
}
