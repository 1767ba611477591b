// Package invariants switches on cheap checks of the core's invariants in tests and in the simulator.
//
// It uses no build tag, so that every test has the checks, and the tests share their compiled packages
// with the binaries. Production pays one branch for each check.
package invariants

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// Enabled is true in a test binary, unless it runs benchmarks.
var Enabled = testing.Testing() && !slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.bench=") })

// Violated panics with a description of a broken invariant.
func Violated(format string, args ...any) {
	panic("invariant violated: " + fmt.Sprintf(format, args...))
}
