package keywatch

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// fill takes all that an account may.
func fill(a Account) (n int) {
	for a.Take(1) == nil {
		n++
	}
	return n
}

func TestEachUserLeavesRoomForTheNext(t *testing.T) {
	for limit, want := range map[int][]int{1: {1, 0}, 2: {1, 1, 0}, 1000: {960, 38, 1, 1, 0}, 1 << 20: {1_006_632, 40_266}} {
		p := NewKeyPool(limit)
		for i, share := range want {
			if got := fill(p.Account(string(rune('a' + i)))); got != share {
				t.Errorf("user %d gets %d of %d, want %d", i, got, limit, share)
			}
		}
	}
	if got := fill(NewKeyPool(1000).Account("")); got != 1000 {
		t.Errorf("a cluster without users gets %d of 1000", got)
	}
}

func TestReportNamesAUserWhileItIsAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLimits(100, 1)
		want := func(report string) {
			t.Helper()
			if got := l.Report(); got != report {
				t.Errorf("the report is %q, want %q", got, report)
			}
		}
		staging, live := l.Keys.Account("staging"), l.Keys.Account("live")
		if staging.Take(90) != nil || live.Take(1) != nil {
			t.Fatal("refused")
		}
		want("")
		if refusal := staging.Take(10); refusal == nil || !strings.Contains(refusal.Message, "user staging may have 95") {
			t.Errorf("the refusal is %v", refusal)
		}
		want("user staging holds 90 of 100 keys")
		time.Sleep(refusalMemory)
		want("")
		fill(l.HTTPStreams.Account("staging"))
		time.Sleep(time.Hour)
		want("user staging holds 960 of 1000 streams over HTTP")
		l.HTTPStreams.Account("staging").Release(1)
		want("")
	})
}
