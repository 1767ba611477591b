//go:build unix

package connlimit

import (
	"math"
	"syscall"
)

// descriptorLimit returns the soft limit, which the Go runtime raises to the hard one at startup. It
// asks every time, so that prlimit takes effect without a restart.
func descriptorLimit() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return math.MaxInt32
	}
	return int(min(l.Cur, math.MaxInt32))
}
