package clock

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// boottime reads CLOCK_BOOTTIME through the vDSO function at address fn, or by system call if fn is
// 0.
type boottime struct{ fn uintptr }

// Boottime returns CLOCK_BOOTTIME, the clock used in production. Unlike CLOCK_MONOTONIC, which
// package time uses, it keeps running while the machine is suspended.
//
// Where the kernel allows, it is read without a system call
// (docs/develop/decisions.md#lease-clock).
func Boottime() Clock { return boottime{probedVDSO()} }

var probedVDSO = sync.OnceValue(func() uintptr {
	fn, err := findVDSO()
	if err != nil || probe(boottime{fn}.Now) != nil {
		return 0
	}
	return fn
})

const probes = 16

var errClockMismatch = errors.New("clock: the vDSO's CLOCK_BOOTTIME is not that of the system call")

// probe checks a clock function: each of its readings must lie between two readings of
// CLOCK_BOOTTIME taken by system call.
func probe(read func() time.Duration) error {
	for range probes {
		before, now, after := bySystemCall(), read(), bySystemCall()
		if now < before || now > after {
			return errClockMismatch
		}
	}
	return nil
}

func (b boottime) Now() time.Duration {
	if b.fn != 0 {
		if sec, nsec, failed := vdsoRead(b.fn, clockID); failed == 0 {
			return time.Duration(sec*int64(time.Second) + nsec)
		}
	}
	return bySystemCall()
}

func bySystemCall() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(clockID, &ts); err != nil {
		// Leases cannot be enforced without a clock. Linux has had CLOCK_BOOTTIME since 2.6.39.
		panic(fmt.Sprintf("clock: CLOCK_BOOTTIME cannot be read: %v", err))
	}
	return time.Duration(ts.Nano())
}
