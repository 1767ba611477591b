package arena

import (
	"math"
	"path/filepath"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/files"
)

// defaultLimit caps the arena at half of the cgroup's memory limit, because the arena's tmpfs pages
// and the process's own memory both count against that limit.
func defaultLimit(cgroup func() (uint64, error)) int64 {
	limit, err := cgroup()
	if err != nil || limit == 0 {
		return DefaultMaxBytes
	}
	return int64(min(DefaultMaxBytes, limit/2))
}

func directoryOf(r region.Region) string {
	if _, ok := r.(*region.File); !ok {
		return ""
	}
	return filepath.Dir(r.Name())
}

// freeBytes returns the free space in dir, or math.MaxInt64 if the file system reports no size.
func freeBytes(dir string) int64 {
	free, err := files.Free(dir)
	if err != nil {
		return math.MaxInt64
	}
	return int64(min(free, math.MaxInt64))
}

func (p *slotPool) reserved() int64 { return p.front + int64(len(p.extents))*extentBytes }

func (p *slotPool) limitPages() int64 { return (p.limit - p.front) / extentBytes * extentSlots }

// checkRecordShare limits the deduplication cache to three quarters of the arena. The limit applies
// only when the arena cannot grow to its configured size.
func (p *slotPool) checkRecordShare(wantedBytes int64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if share := p.limitPages() * 3 / 4; p.limit < wantedBytes && int64(p.records) >= share {
		return &region.FullError{Path: p.region.Name(), Need: int64(p.records+1) * pageBytes, Limit: share * pageBytes}
	}
	return nil
}

// measure updates the size limit from the file system's free space. The caller must hold p.mu.
func (p *slotPool) measure() {
	p.limit = p.reserved() + min(p.bytesMax-p.reserved(), freeBytes(p.dir))
}

// Deleted reports whether the arena's file was deleted or replaced, so that the next
// process could not resume from it.
func (a *Arena) Deleted() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	f, ok := a.region.(*region.File)
	return ok && !a.closed && f.Deleted()
}

// RefreshLimit measures the file system again and returns the effective limit in bytes.
func (a *Arena) RefreshLimit() int64 {
	m := a.mem.Load()
	if m == nil {
		return a.opts.MaxBytes
	}
	m.pool.mu.Lock()
	defer m.pool.mu.Unlock()
	m.pool.measure()
	return m.pool.limit
}
