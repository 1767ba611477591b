//go:build linux && !race

package redis

const poolsDropItems = false
