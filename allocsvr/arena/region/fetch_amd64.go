package region

import "sync/atomic"

// FetchLine prefetches the cache line that contains p. It does not dereference p, so the memory may
// be freed or unmapped concurrently.
//
//go:noescape
func FetchLine(p *atomic.Uint64)
