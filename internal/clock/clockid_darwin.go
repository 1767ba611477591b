package clock

import "golang.org/x/sys/unix"

// clockID selects the clock that keeps running during suspend, which on macOS is CLOCK_MONOTONIC.
const clockID = unix.CLOCK_MONOTONIC
