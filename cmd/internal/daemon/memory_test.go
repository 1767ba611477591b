package daemon

import (
	"math"
	"runtime/debug"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestRuntimeLimitFollowsTheContainer(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	combined, store := Memory{HasAlloc: true, ArenaMB: 1024, StoreMB: 1024}, Memory{StoreMB: 1024}
	const unlimited = math.MaxInt64 >> 20
	for name, c := range map[string]struct {
		Memory
		variable                      string
		beforeMB, containerMB, wantMB int64
		warnings                      int
	}{
		"shrunk":                  {combined, "", 4740, 3072, 1860, 0},
		"too small":               {combined, "", 4740, 2048, 1493, 1},
		"lifted":                  {combined, "", 4740, 0, unlimited, 0},
		"GOMEMLIMIT fits":         {combined, "1500MiB", 1500, 3072, 1500, 0},
		"GOMEMLIMIT takes it all": {combined, "3GiB", 3072, 3072, 3072, 1},
		"GOMEMLIMIT, too small":   {combined, "900MiB", 900, 2048, 900, 1},
		"a store":                 {store, "", 1024, 2048, 1024, 0},
		"a store, too small":      {store, "", 1024, 1024, 1024, 1},
	} {
		t.Setenv("GOMEMLIMIT", c.variable)
		debug.SetMemoryLimit(c.beforeMB << 20)
		core, logs := observer.New(zap.WarnLevel)
		c.fit(int(c.containerMB), zap.New(core))
		if got := debug.SetMemoryLimit(-1) >> 20; got != c.wantMB || logs.Len() != c.warnings {
			t.Errorf("%s: the limit is %d MB, with the warnings %v", name, got, logs.All())
		}
	}
}
