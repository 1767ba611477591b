//go:build !unix

package connlimit

import "math"

func descriptorLimit() int { return math.MaxInt32 }
