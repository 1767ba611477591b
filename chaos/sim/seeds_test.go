package sim

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var fromFlag = flag.Uint64("from", 1, "the first seed to simulate (SEQ_SEED, if that is set)")

// parseFlags parses the command line, with SEQ_SEED as the default of -from.
func parseFlags() error {
	seed := cmp.Or(os.Getenv("SEQ_SEED"), "1")
	if err := flag.Set("from", seed); err != nil {
		return fmt.Errorf("SEQ_SEED=%s: %w", seed, err)
	}
	flag.Parse()
	return nil
}

// usesDefaultSeeds reports whether a test can rely on its fault schedule. The guarantees hold for
// any seed, but not every seed draws a given fault often enough.
func usesDefaultSeeds() bool { return *fromFlag == 1 }

// seedLike returns the first seed to simulate that selects the same disks, faults and number of Sets
// as the given one.
func seedLike(seed uint64) uint64 {
	const period = filesEvery * setsEvery
	return *fromFlag + (seed+period-*fromFlag%period)%period
}

// repeatCommand returns the command that runs a test again with the same seeds. It has a count,
// because a seed does not fix the scheduling of goroutines.
func repeatCommand(test string, seed uint64) string {
	names := strings.Split(test, "/")
	flags := fmt.Sprintf("-from=%d", *fromFlag)
	if strings.HasSuffix(names[0], "ViolateNothing") {
		names, flags = names[:1], fmt.Sprintf("-seed=%d", seed)
	}
	if *setsFlag {
		flags += " -sets"
	}
	if *exactFlag {
		flags += " -exact"
	}
	for i, name := range names {
		// An apostrophe would end the shell's quotation.
		names[i] = "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "'", ".") + "$"
	}
	return fmt.Sprintf("SEQ_ALL=1 go test ./chaos/sim -run '%s' %s -count=10", strings.Join(names, "/"), flags)
}

// logRepeatOnFailure prints the command that repeats the test, if it has failed by its end.
func logRepeatOnFailure(t *testing.T, seed uint64) {
	_ = os.Getenv("SEQ_SEED") // Go's test cache does not see what TestMain reads
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("repeat seed %d: %s", seed, repeatCommand(t.Name(), seed))
		}
	})
}

// simulate is Run for tests. It keeps the event log only if the test fails, because many tests
// expect violations.
func simulate(t *testing.T, opt Options) (rep Report) {
	t.Helper()
	logRepeatOnFailure(t, opt.Seed)
	t.Cleanup(func() {
		if rep.Log != "" && !t.Failed() {
			_ = os.Remove(rep.Log)
		}
	})
	return Run(t, opt)
}
