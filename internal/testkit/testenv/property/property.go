// Package property runs rapid's property tests from the same seed as all other tests. By itself,
// rapid draws a new seed for each run.
package property

import (
	"flag"
	"strconv"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Check is rapid.Check with the seed of SEQ_SEED, unless -rapid.seed or RAPID_SEED gives one.
func Check(t *testing.T, prop func(*rapid.T)) {
	t.Helper()
	testenv.Must(t, configure())
	rapid.Check(t, prop)
}

// MakeCheck returns a subtest that calls [Check].
func MakeCheck(prop func(*rapid.T)) func(*testing.T) {
	return func(t *testing.T) {
		t.Helper()
		Check(t, prop)
	}
}

var configure = sync.OnceValue(func() error {
	// The seed repeats a failure, so rapid need not write a file into the tree.
	if err := flag.Set("rapid.nofailfile", "true"); err != nil {
		return err
	}
	if flag.Lookup("rapid.seed").Value.String() != "0" {
		return nil
	}
	return flag.Set("rapid.seed", strconv.FormatUint(testenv.Seed(1), 10))
})
