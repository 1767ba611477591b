// Package testenv holds the helpers that tests of many packages share.
package testenv

import (
	"flag"
	"os"
	"runtime"
	"strconv"
	"testing"

	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
)

// Quick reports whether this run is the quick suite, in which a test may do less. That is the default.
// It is not if SEQ_SLOW, SEQ_ALL or SEQ_LONG is set, or if -run selects tests, unless -short is given.
func Quick() bool {
	selected := flag.Lookup("test.run").Value.String() != ""
	return testing.Short() || !selected && os.Getenv("SEQ_SLOW")+os.Getenv("SEQ_ALL")+os.Getenv("SEQ_LONG") == ""
}

// Slow marks a test that takes more than about 300 ms. It skips the test in the quick suite, unless
// SEQ_ALL is set.
func Slow(t testing.TB) {
	t.Helper()
	switch {
	case !Quick() || os.Getenv("SEQ_ALL") != "":
	case testing.Short():
		t.Skip("slow: run without -short")
	default:
		t.Skip("slow: set SEQ_SLOW=1") // CI does not accept this reason, so it cannot lose the switch.
	}
}

// Long skips a test that takes more than about six seconds, unless SEQ_ALL is set, as .ci/full does.
// SEQ_LONG, which selects soak runs, implies SEQ_ALL.
func Long(t testing.TB) {
	t.Helper()
	Slow(t)
	if os.Getenv("SEQ_ALL") == "" && os.Getenv("SEQ_LONG") == "" {
		t.Skip("long: set SEQ_ALL=1")
	}
}

// MostlyWaits is for the TestMain of a package whose parallel tests mostly wait for timers. It runs four of
// them at a time even on a machine with fewer processors, unless -parallel is given.
func MostlyWaits() {
	_ = flag.Set("test.parallel", strconv.Itoa(max(4, runtime.GOMAXPROCS(0))))
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// FreeAddr returns a loopback address for a server that starts later, or for one that is absent.
// A test that keeps its listener open can use port 0 instead.
func FreeAddr(t testing.TB) string {
	t.Helper()
	addrs, err := nodeaddr.FreePorts(1)
	Must(t, err)
	return addrs[0]
}
