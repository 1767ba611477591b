package raftnode

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

func TestLogIsLimitedInBytesAndEntries(t *testing.T) {
	cfg := &Config{SnapshotThreshold: 8192, TrailingLogs: 8192}
	for name, tc := range map[string]struct {
		entries, bytes int
		keys           uint64
		due            bool
		trailing       uint64
	}{
		"small entries":           {20_000, 100, 0, false, 8192},
		"large entries":           {1000, 16 << 10, 0, true, 512},
		"a large state":           {1000, 16 << 10, 10_000_000, false, 8192},
		"parcels":                 {1000, 512 << 10, 0, true, trailingMin},
		"parcels since the start": {20, 512 << 10, 0, true, trailingMin},
	} {
		var size logSize
		size.add(slices.Repeat([]*raft.Log{{Data: make([]byte, tc.bytes)}}, tc.entries))
		for _, want := range []bool{tc.due, false} {
			if due, trailing := size.plan(cfg, tc.keys); due != want || trailing != tc.trailing || len(size.newest) > 8193 {
				t.Errorf("%s: due: %v, keeping %d entries and %d sizes", name, due, trailing, len(size.newest))
			}
			size.noteSnapshot()
		}
	}
}
