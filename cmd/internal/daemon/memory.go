package daemon

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/memory"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// resizePoll is how often a server reads its container's limit, which a resize changes in place.
const resizePoll = 5 * time.Second

// Memory describes the tiers of a process.
type Memory struct {
	// HasAlloc is false for a process with only a store. ArenaMB is 0 for the default size.
	HasAlloc bool
	ArenaMB  int
	// StoreMB is 0 if the process has no store.
	StoreMB int
}

// FitContainer keeps the process within its container's memory from now on, and warns if that is too
// small. Without a limit, the garbage collector lets the heap grow to twice its live size. The runtime's
// limit is left alone if GOMEMLIMIT is set.
func (m Memory) FitContainer(log *zap.Logger) {
	fitting.Do(func() { m.follow(context.Background(), log) })
}

// fitting covers a server whose start is repeated, because its disk was full.
var fitting sync.Once

func (m Memory) follow(ctx context.Context, log *zap.Logger) {
	if !m.HasAlloc {
		memory.LimitRuntime(m.StoreMB)
	}
	limit, _ := memory.CgroupLimit() // If the limit cannot be read, the runtime keeps its default.
	if m.HasAlloc && m.ArenaMB == 0 {
		// The arena keeps the size that it gets at the start.
		if m.ArenaMB = arena.DefaultMaxBytes >> 20; limit != 0 {
			m.ArenaMB = min(m.ArenaMB, int(limit>>20)/2)
		}
	}
	if limit != 0 {
		m.fit(int(limit>>20), log)
	}
	go func() {
		for notify.Pause(ctx, resizePoll) {
			if now, err := memory.CgroupLimit(); err == nil && now != limit {
				limit = now
				m.fit(int(limit>>20), log)
			}
		}
	}()
}

// fit applies a container's limit, which is 0 if it was lifted.
func (m Memory) fit(containerMB int, log *zap.Logger) {
	setsLimit := m.HasAlloc && os.Getenv("GOMEMLIMIT") == ""
	if containerMB == 0 {
		if setsLimit {
			debug.SetMemoryLimit(math.MaxInt64)
		}
		return
	}
	neededMB, fitsMB := memory.StoreContainerMB(m.StoreMB), containerMB
	if m.HasAlloc {
		neededMB, fitsMB = memory.ContainerMB(m.ArenaMB, m.StoreMB), containerMB-m.ArenaMB
	}
	if setsLimit {
		debug.SetMemoryLimit(int64(memory.RuntimeMB(containerMB, m.ArenaMB, m.StoreMB)) << 20)
	}
	runtimeMB := debug.SetMemoryLimit(-1) >> 20
	fields := []zap.Field{zap.Int64("runtime_mb", runtimeMB), zap.Int("container_mb", containerMB)}
	switch {
	case containerMB < neededMB:
		log.Warn("the container may run out of memory under load: raise its limit, or lower arena_max_mb or store_memory_mb",
			append(fields, zap.Int("needed_mb", neededMB))...)
	case runtimeMB > int64(fitsMB):
		log.Warn("the container may run out of memory under load: GOMEMLIMIT is more than it leaves for the Go runtime, so lower or unset it",
			append(fields, zap.Int("left_mb", fitsMB))...)
	case setsLimit:
		log.Info("limited the Go runtime's memory", fields...)
	}
}
