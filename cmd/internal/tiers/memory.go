package tiers

import (
	"os"
	"runtime/debug"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/cgroup"
	"github.com/seqsvr/seqsvr/internal/storemem"
)

// LimitRuntime keeps a process with an AllocSvr within its container's memory, unless GOMEMLIMIT is set. Without a
// limit, the garbage collector lets the heap grow to twice its live size. arenaMB is 0 for the default, and storeMB is 0
// if the process has no store.
func LimitRuntime(arenaMB, storeMB int, log *zap.Logger) {
	container, _ := cgroup.MemoryLimit() // If the limit cannot be read, the runtime keeps its default.
	if container == 0 || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	containerMB := int(container >> 20)
	if arenaMB == 0 {
		arenaMB = min(arena.DefaultMaxBytes>>20, containerMB/2)
	}
	limitMB := storemem.RuntimeMB(containerMB, arenaMB, storeMB)
	debug.SetMemoryLimit(int64(limitMB) << 20)
	fields := []zap.Field{zap.Int("runtime_mb", limitMB), zap.Int("container_mb", containerMB)}
	if needed := storemem.ContainerMB(arenaMB, storeMB); containerMB < needed {
		log.Warn("the container may run out of memory under load: raise its limit, or lower arena_max_mb or store_memory_mb",
			append(fields, zap.Int("needed_mb", needed))...)
		return
	}
	log.Info("limited the Go runtime's memory", fields...)
}
