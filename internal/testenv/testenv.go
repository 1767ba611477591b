// Package testenv skips slow and long tests, depending on -short and the environment.
package testenv

import (
	"os"
	"testing"
)

// Slow marks a test that takes more than about 300 ms. It skips the test under -short, unless
// SEQ_ALL is set.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() && os.Getenv("SEQ_ALL") == "" {
		t.Skip("slow: run without -short")
	}
}

// Long skips a test that takes more than about six seconds, unless SEQ_ALL is set, as it is in CI.
// SEQ_LONG, which selects soak runs, implies SEQ_ALL.
func Long(t testing.TB) {
	t.Helper()
	Slow(t)
	if os.Getenv("SEQ_ALL") == "" && os.Getenv("SEQ_LONG") == "" {
		t.Skip("long: set SEQ_ALL=1")
	}
}
