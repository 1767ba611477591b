package sim

import (
	"os"
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// A simulation keeps little memory and allocates much, so by default the garbage collector takes a
	// quarter of its time.
	debug.SetGCPercent(800)
	os.Exit(m.Run())
}
