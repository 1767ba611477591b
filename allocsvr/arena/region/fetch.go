package region

import (
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/prefetch"
)

// FetchLine prefetches the cache line that contains p. It does not dereference p, so the memory may
// be freed or unmapped concurrently.
func FetchLine(p *atomic.Uint64) { prefetch.Line(p) }
