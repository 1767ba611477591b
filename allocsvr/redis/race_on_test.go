//go:build linux && race

package redis

// The race detector makes sync.Pool drop items at random.
const poolsDropItems = true
