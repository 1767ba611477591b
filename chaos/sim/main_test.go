package sim

import (
	"fmt"
	"os"
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// A simulation keeps little memory and allocates much, so by default the garbage collector takes a
	// quarter of its time.
	debug.SetGCPercent(800)
	if err := parseFlags(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if !usesDefaultSeeds() {
		// A panic in a simulated process ends the binary before any test can name its seed.
		fmt.Printf("to repeat these simulations, add -from=%d\n", *fromFlag)
	}
	os.Exit(m.Run())
}
