package arena

import (
	"errors"
	"testing"
)

func TestDefaultSizeLimitIsAtMostHalfOfCgroupMemory(t *testing.T) {
	for cgroup, want := range map[uint64]int64{256 << 20: 128 << 20, 1 << 63: DefaultMaxBytes} {
		if got := defaultLimit(func() (uint64, error) { return cgroup, nil }); got != want {
			t.Errorf("cgroup limit %d: got %d, want %d", cgroup, got, want)
		}
	}
	if got := defaultLimit(func() (uint64, error) { return 0, errors.ErrUnsupported }); got != DefaultMaxBytes {
		t.Errorf("without a cgroup: got %d", got)
	}
}
